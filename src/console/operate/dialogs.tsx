// What an operator enters besides a listed reason: a text, a split, scrap and the product.
import { useState } from 'preact/hooks';
import { DAY, duration, MINUTE, SECOND, shortTime, time } from '../format';
import { Dialog, Field } from '../parts/action';
import { nodeTime } from '../plant/live';
import { labelOf } from '../plant/model';
import { nameOfReason, ReasonButtons } from '../plant/reasons';
import type { Machine, Stop } from '../plant/types';
import { t } from '../texts';
import { enter } from './enter';

const TEXT_MAX = 200;
const SCRAP_STEPS = [-1, 1, 10, 100];

interface OptionsProps {
  label: string;
  value: string;
  options: [string, string][];
  onChange: (value: string) => void;
}

const Options = ({ label, value, options, onChange }: OptionsProps) => (
  <fieldset class="options">
    <legend>{label}</legend>
    {options.map(([key, text]) => (
      <button key={key} type="button" aria-pressed={key === value} onClick={() => onChange(key)}>
        {text}
      </button>
    ))}
  </fieldset>
);

const Text = (props: { label: string; value: string; onChange: (text: string) => void }) => (
  <Field label={props.label}>
    <input
      required
      pattern=".*\S.*"
      maxLength={TEXT_MAX}
      value={props.value}
      onInput={(event) => props.onChange(event.currentTarget.value)}
    />
  </Field>
);

const optionsOf = (machines: Machine[]) => machines.map(({ name }): [string, string] => [name, labelOf(name)]);

export function OtherReason(props: { title: string; onSave: (text: string) => Promise<void>; onClose: () => void }) {
  const [text, setText] = useState('');
  return (
    <Dialog title={props.title} verb={t.save} action={() => props.onSave(text)} onClose={props.onClose}>
      <Text label={t.plant.reason} value={text} onChange={setText} />
    </Dialog>
  );
}

interface SplitProps {
  stop: Stop;
  isPresent: boolean;
  place: string;
  /** Gets the other part, which keeps its reason or still needs one. */
  onDone: (rest: Stop) => Promise<void>;
  onClose: () => void;
}

export function Split({ stop, isPresent, place, onDone, onClose }: SplitProps) {
  const { device_id: device, start, end } = stop;
  const step = end - start > 5 * MINUTE ? MINUTE : SECOND;
  const write = step === MINUTE ? shortTime : time;
  const first = (Math.floor(start / step) + 1) * step;
  const last = Math.max((Math.ceil(end / step) - 1) * step, first);
  const [at, setAt] = useState(Math.round((first + last) / 2 / step) * step);
  const [part, setPart] = useState(stop.reason ? 'second' : 'first');
  const [text, setText] = useState('');
  const move = (to: number) => setAt(Math.min(Math.max(to, first), last));
  const save = async () => {
    // An end in the future holds until the stop ends.
    const range = part === 'first' ? { start, end: at } : { start: at, end: isPresent ? end + DAY : end };
    await enter(device, 'stops', { ...range, reason: nameOfReason(device, text), part: true });
    await onDone(part === 'first' || stop.reason ? stop : { ...stop, end: at });
  };
  const parts: [string, string][] = [
    ['first', `${t.operate.between(write(start), write(at))} · ${duration(at - start)}`],
    ['second', `${t.operate.between(write(at), isPresent ? t.operate.present : write(end))} · ${duration(end - at)}`],
  ];
  return (
    <Dialog title={t.operate.split} verb={t.save} action={save} onClose={onClose}>
      <div class="stepper">
        <button type="button" onClick={() => move(at - step)}>
          {t.operate.earlier}
        </button>
        <input
          type="range"
          aria-label={t.operate.splitAt}
          aria-valuetext={write(at)}
          min={0}
          max={(last - first) / step}
          value={(at - first) / step}
          onInput={(event) => move(first + Number(event.currentTarget.value) * step)}
        />
        <button type="button" onClick={() => move(at + step)}>
          {t.operate.later}
        </button>
      </div>
      <Options label={t.operate.part} value={part} options={parts} onChange={setPart} />
      <Text label={t.plant.reason} value={text} onChange={setText} />
      <ReasonButtons device={device} place={place} chosen={text} onChoice={setText} />
    </Dialog>
  );
}

export interface Scrap {
  device: string;
  pieces: number;
  at: number;
}

export function ScrapDialog(props: { machines: Machine[]; onDone: (scrap: Scrap) => void; onClose: () => void }) {
  const { machines } = props;
  const [device, setDevice] = useState(machines[0]?.name ?? '');
  const [pieces, setPieces] = useState(0);
  // A retry has the same time, so it counts once.
  const [at] = useState(nodeTime);
  const save = async () => {
    await enter(device, 'scrap', { pieces, at });
    props.onDone({ device, pieces, at });
  };
  return (
    <Dialog title={t.operate.scrap} verb={t.save} action={save} onClose={props.onClose}>
      <Options label={t.operate.machine} value={device} options={optionsOf(machines)} onChange={setDevice} />
      <Field label={t.operate.scrapPieces}>
        <input
          type="number"
          inputMode="numeric"
          class="amount"
          required
          min={1}
          placeholder="0"
          value={pieces || ''}
          onInput={(event) => setPieces(Number(event.currentTarget.value))}
        />
      </Field>
      <div class="options">
        {SCRAP_STEPS.map((step) => (
          <button key={step} type="button" onClick={() => setPieces((pieces) => Math.max(pieces + step, 0))}>
            {step > 0 ? `+${step}` : `−${-step}`}
          </button>
        ))}
      </div>
    </Dialog>
  );
}

export function ProductDialog(props: {
  machines: Machine[];
  present: string;
  onDone: () => void;
  onClose: () => void;
}) {
  const { machines } = props;
  const [device, setDevice] = useState('');
  const [text, setText] = useState(props.present);
  const chosen = machines.filter(({ name }) => !device || name === device);
  const products = [...new Set(chosen.flatMap(({ cycles = {} }) => Object.keys(cycles)))];
  const save = async () => {
    const entry = { product: text.trim(), at: nodeTime() };
    // One machine's refusal does not keep the product from the rest.
    const results = await Promise.allSettled(chosen.map(({ name }) => enter(name, 'product', entry)));
    props.onDone();
    const failed = results.find((result) => result.status === 'rejected');
    if (failed) throw failed.reason;
  };
  return (
    <Dialog title={t.operate.changeProduct} verb={t.save} action={save} onClose={props.onClose}>
      {machines.length > 1 && (
        <Options
          label={t.operate.machine}
          value={device}
          options={[['', t.operate.allMachines], ...optionsOf(machines)]}
          onChange={setDevice}
        />
      )}
      {products.length > 0 && (
        <Options
          label={t.operate.products}
          value={text}
          options={products.map((name) => [name, name])}
          onChange={setText}
        />
      )}
      <Text label={t.plant.product} value={text} onChange={setText} />
    </Dialog>
  );
}
