// The reasons that an operator chooses from: the plant's list, or else those of the last week.
import { path } from '../api';
import { MINUTE } from '../format';
import { useLoaded } from '../loaded';
import { Problem } from '../parts/basics';
import { reasonsFor } from './model';
import type { Reason, Report } from './types';

const USUAL_MAX = 12;

const textOf = ({ name, label = name }: Reason): string => label;

/** What the node takes for the text of a reason: the name of a listed one, or the text itself. */
export const nameOfReason = (device: string, text: string): string =>
  reasonsFor(device).find((reason) => textOf(reason) === text.trim())?.name ?? text;

interface Props {
  device: string;
  /** Without a list, the reasons of this line or machine are offered, so that one cause keeps one name. */
  place: string;
  chosen: string | null;
  isDisabled?: boolean;
  onChoice: (text: string) => void;
}

export function ReasonButtons({ device, place, chosen, isDisabled, onChoice }: Props) {
  const listed = reasonsFor(device);
  const url = listed.length > 0 ? null : path(['plant', 'report'], { place, last: '7d' });
  const { data, error } = useLoaded<Report>(url, 5 * MINUTE);
  const given = data?.reasons.filter((of) => of.is_given).map((of) => of.reason) ?? [];
  // In the order of the alphabet, a button keeps its place when the ranking changes.
  const usual = given.slice(0, USUAL_MAX).sort();
  const reasons: Reason[] = listed.length > 0 ? listed : usual.map((name) => ({ name }));
  return (
    <>
      <Problem error={error} />
      <div class="buttons chips options">
        {reasons.map((reason) => (
          <button
            key={reason.name}
            type="button"
            aria-pressed={textOf(reason) === chosen}
            disabled={isDisabled}
            onClick={() => onChoice(textOf(reason))}
          >
            {textOf(reason)}
          </button>
        ))}
      </div>
    </>
  );
}
