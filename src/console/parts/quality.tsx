// The mark of a reading that is not good.
import { t } from '../texts';
import type { Quality } from '../types';

export const QualityMark = ({ quality }: { quality: Quality | undefined }) =>
  quality ? <small class={quality === 'bad' ? 'bad' : undefined}>{t.quality[quality]}</small> : null;
