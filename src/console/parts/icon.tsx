// Icons, drawn as lines on a grid of 20 by 20.
const SHAPES = {
  overview: 'M3 3h6v7H3zM11 3h6v4h-6zM11 9h6v8h-6zM3 12h6v5H3z',
  devices: 'M5 5h10v10H5zM8 8h4v4H8zM8 2v3M12 2v3M8 15v3M12 15v3M2 8h3M2 12h3M15 8h3M15 12h3',
  plant: 'M3 17V8l4.5 3V8l4.5 3V3h5v14z',
  operate: 'M3 4h14v12H3zM6.5 10l2.5 2.5 4.5-5',
  reports: 'M4 17v-6M8 17V4M12 17V8M16 17v-4',
  setup: 'M16.8 5.5a4 4 0 0 1-5.3 5L5.5 17 3 14.5l6.5-6a4 4 0 0 1 5-5.3L12 6l2 2z',
  key: 'M7 9.5a3.5 3.5 0 1 0 0 7a3.5 3.5 0 1 0 0-7M9.5 10.5L16 4M13.5 6.5L16 9',
  grip: 'M4 6h12M4 10h12M4 14h12',
  sources: 'M3 10h9M8 6l4 4-4 4M12 3h5v14h-5',
  sinks: 'M8 10h9M13 6l4 4-4 4M8 3H3v14h5',
  state: 'M8 3H6v5l-2 2 2 2v5h2M12 3h2v5l2 2-2 2v5h-2',
  firmware: 'M10 3v9M6 8l4 4 4-4M3 13v4h14v-4',
  updates: 'M16.5 10a6.5 6.5 0 1 1-2-4.7M15 2v4h-4',
  alerts: 'M10 3a5 5 0 0 0-5 5v3l-1.5 3h13L15 11V8a5 5 0 0 0-5-5zM8 17h4',
  explore: 'M3 3v14h14M6 12l3-4 3 2 4-6',
  rules: 'M3 6h8M15 6h2M3 14h2M9 14h8M13 4v4M7 12v4',
  actors: 'M7.5 2.5h5v4h-5zM2.5 13.5h5v4h-5zM12.5 13.5h5v4h-5zM10 6.5V10M5 13.5V10h10v3.5',
  audit: 'M5 2.5h10v15H5zM8 6.5h4M8 10h4M8 13.5h2',
  cloud: 'M6 15h8.5a3 3 0 0 0 .4-6A5 5 0 0 0 5.3 8.7A3.2 3.2 0 0 0 6 15z',
  ok: 'M10 2.5a7.5 7.5 0 1 0 0 15a7.5 7.5 0 1 0 0-15M6.5 10l2.5 2.5 4.5-5',
  info: 'M10 2.5a7.5 7.5 0 1 0 0 15a7.5 7.5 0 1 0 0-15M10 9v5M10 6v.1',
  help: 'M10 2.5a7.5 7.5 0 1 0 0 15a7.5 7.5 0 1 0 0-15M7.8 8a2.2 2.2 0 1 1 3.3 1.9Q10 10.5 10 11.5M10 14v.1',
  export: 'M3 3h14v14H3zM3 8h14M3 12.5h14M8 3v14',
  warning: 'M10 3l8 14H2zM10 8v4M10 14.5v.1',
  critical: 'M7 2.5h6l4.5 4.5v6L13 17.5H7L2.5 13V7zM10 6v5M10 13.8v.1',
  off: 'M10 2.5a7.5 7.5 0 1 0 0 15a7.5 7.5 0 1 0 0-15M6 10h8',
  search: 'M8.5 3a5.5 5.5 0 1 0 0 11a5.5 5.5 0 1 0 0-11M12.5 12.5L17 17',
  close: 'M5 5l10 10M15 5L5 15',
  copy: 'M7 7h10v10H7zM13 7V3H3v10h4',
  pause: 'M7 4v12M13 4v12',
  play: 'M6 4l10 6-10 6z',
  left: 'M12 4l-6 6 6 6',
  right: 'M8 4l6 6-6 6',
  plus: 'M10 4v12M4 10h12',
  minus: 'M4 10h12',
  download: 'M10 3v10M6 9l4 4 4-4M3 17h14',
  leave: 'M8 3H3v14h5M8 10h9M14 6l4 4-4 4',
  mute: 'M10 3a5 5 0 0 0-5 5v3l-1.5 3h13L15 11V8M8 17h4M3 3l14 14',
  pin: 'M7 3h6l-1 5 3 3H5l3-3zM10 11v6',
  language: 'M10 2.5a7.5 7.5 0 1 0 0 15a7.5 7.5 0 1 0 0-15c-4 4-4 11 0 15c4-4 4-11 0-15M2.5 10h15',
  command: 'M3 5l5 5-5 5M10 15h7',
} as const;

export type IconName = keyof typeof SHAPES;

export const Icon = ({ name }: { name: IconName }) => (
  <svg class="icon" viewBox="0 0 20 20" aria-hidden="true">
    <path d={SHAPES[name]} />
  </svg>
);
