// Buttons that change something on the node, and dialogs.

import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { ApiError } from '../api';
import { HelpLink } from '../help/link';
import { Intent } from '../repeats';
import { t } from '../texts';
import { Problem } from './basics';
import { Icon, type IconName } from './icon';

const KEY_TAKEN = 'MP0227';

/** Runs one action at a time, and keeps its error. After a failure, the next one does not repeat what is in effect. */
export function useAction(): {
  run: (action: () => Promise<unknown>) => Promise<boolean>;
  isBusy: boolean;
  error?: Error;
} {
  const [state, setState] = useState<{ isBusy: boolean; error?: Error }>({ isBusy: false });
  const [intent] = useState(() => new Intent());
  const run = async (action: () => Promise<unknown>) => {
    setState({ isBusy: true });
    try {
      await intent.try(action);
      intent.end();
      setState({ isBusy: false });
      return true;
    } catch (error) {
      // Only a refusal says that the request has had no effect.
      if (error instanceof ApiError && error.status >= 400 && error.status < 500 && error.code !== KEY_TAKEN)
        intent.end();
      setState({ isBusy: false, error: error instanceof Error ? error : new Error(String(error)) });
      return false;
    }
  };
  return { run, ...state };
}

interface DialogProps {
  title: string;
  /** The word on the button that carries out the action. */
  verb: string;
  isDangerous?: boolean;
  /** The action cannot be carried out yet. */
  isWaiting?: boolean;
  /** Its section of the manual. */
  help?: string | undefined;
  action: () => Promise<unknown>;
  onClose: () => void;
  children?: ComponentChildren;
}

/** Asks before an action, with fields in `children`. It closes when the action has succeeded. */
export function Dialog({ title, verb, isDangerous, isWaiting, help, action, onClose, children }: DialogProps) {
  const element = useRef<HTMLDialogElement>(null);
  const { run, isBusy, error } = useAction();
  // At once, so that no further click reaches the page behind it.
  useLayoutEffect(() => element.current?.showModal(), []);
  const [hasInput, setHasInput] = useState(false);
  const keepInput = (event: Event) => {
    if (hasInput && event.cancelable && !confirm(t.discard)) event.preventDefault();
  };
  const submit = async (event: Event) => {
    event.preventDefault();
    if (await run(action)) onClose();
  };
  return (
    <dialog ref={element} onClose={onClose} onCancel={keepInput} onInput={() => setHasInput(true)} aria-label={title}>
      <form onSubmit={submit}>
        <h2>{title}</h2>
        {children}
        <Problem error={error} />
        <footer>
          <HelpLink to={help} />
          <button type="button" onClick={onClose}>
            {t.cancel}
          </button>
          <button type="submit" class={isDangerous ? 'danger' : 'primary'} disabled={isBusy || isWaiting}>
            {verb}
          </button>
        </footer>
      </form>
    </dialog>
  );
}

export const IconButton = (props: { icon: IconName; label: string; onClick: () => void; isDisabled?: boolean }) => (
  <button
    type="button"
    class="plain"
    aria-label={props.label}
    title={props.label}
    onClick={props.onClick}
    disabled={props.isDisabled}
  >
    <Icon name={props.icon} />
  </button>
);

interface FieldProps {
  class?: string;
  label: string;
  hint?: ComponentChildren;
  error?: string | undefined;
  children: ComponentChildren;
}

export const Field = ({ label, hint, error, children, ...props }: FieldProps) => (
  <div class={`field ${props.class ?? ''} ${error ? 'wrong' : ''}`}>
    {/* biome-ignore lint/a11y/noLabelWithoutControl: the control is among the children */}
    <label>
      <span>{label}</span>
      {children}
    </label>
    {error ? <em role="alert">{error}</em> : hint && <small>{hint}</small>}
  </div>
);

interface ChoiceProps {
  label: string;
  value: string;
  options: [string, string][];
  onChange: (value: string) => void;
}

/** A few options, of which one is pressed. */
export const Choice = ({ label, value, options, onChange }: ChoiceProps) => (
  <fieldset class="choice" aria-label={label}>
    {options.map(([key, text]) => (
      <button type="button" key={key} aria-pressed={key === value} onClick={() => onChange(key)}>
        {text}
      </button>
    ))}
  </fieldset>
);
