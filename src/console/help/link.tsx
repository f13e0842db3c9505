// A link to a section of the manual. It opens in another tab, so that a form keeps what was typed.
import { Icon } from '../parts/icon';
import { t } from '../texts';

export const helpHref = (topic = ''): string => `#/help/${topic.replace('#', '?at=')}`;

export const HelpLink = ({ to, text = t.pages.help }: { to: string | undefined; text?: string }) =>
  to ? (
    <a class="help-link" href={helpHref(to)} target="_blank" rel="noopener">
      <Icon name="help" />
      {text}
    </a>
  ) : null;
