// The pages that a shift does not need. The console loads them when the first one is opened.
export { Actors } from './actors';
export { Audit } from './audit';
export { Cloud } from './cloud';
export { Definitions } from './definitions';
export { DevicePage } from './device';
export { Devices } from './devices';
export { Explore } from './explore';
export { Export } from './export';
export { Firmware } from './firmware';
export { Help } from './help';
export { Sinks } from './sinks';
export { SiteDevicePage } from './site-device';
export { Sources } from './sources';
export { SharedState } from './state';
export { Updates } from './updates';
