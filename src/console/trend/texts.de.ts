import type * as english from './texts';

export const trend: typeof english.trend = {
  open: 'Trend',
  from: 'Von',
  to: 'Bis',
  show: 'Anzeigen',
  wrongRange: 'Der Beginn muss in der Vergangenheit und vor dem Ende liegen, höchstens ein Jahr davor.',
  compare: 'Vergleichen mit',
  comparisons: { none: 'Nichts', shift: 'Vorheriger Schicht', day: 'Vortag', week: 'Vorwoche' },
  earlier: (name) => `${name}, früher`,
  compared: (times) => `Früher: ${times}`,
  marked: (times) => `Markiert: ${times}`,
  noShift: 'In den drei Wochen vor dieser Zeit gibt es keine frühere Schicht.',
  alarms: 'Alarme',
  orders: 'Aufträge',
  order: 'Auftrag',
  events: 'Alarme und Aufträge',
  addMachine: 'Maschine hinzufügen',
  asStates: 'Ein Zustandsband',
  asCurve: 'Eine Kurve',
  noTags: 'Noch kein Gerät hat Werte gesendet',
  noTagsOf: (machine) => `${machine} hat keine Messgrößen für einen Trend`,
  withoutStates:
    'Mit diesem Knoten oder Zugang lassen sich keine Zustände zeichnen. Der Code eines Zustands gilt als Zahl, sein Mittelwert sagt also nichts.',
  noValues: (name) => `${name}: keine Zahlen in dieser Zeit.`,
  noEarlier: (name) => `${name}: keine Zahlen in der früheren Zeit.`,
  mixedUnits: (name) => `${name}: Die Geräte haben verschiedene Einheiten. Wählen Sie eine Kurve je Gerät.`,
  unweighted: (name: string) =>
    `${name}: Wegen vieler Messwerte oder Geräte zeigt die Kurve das Mittel der Messwerte. Ein zeitliches Mittel ist wählbar, dauert aber länger.`,
  held: (name: string) => `${name}: Wo kein Messwert kam, setzt die Kurve den letzten fort.`,
  truncated: (name) => `${name}: Einige Werte fehlen möglicherweise. Wählen Sie weniger Geräte.`,
  tooManyBands: (shown, all) => `Der Trend zeigt ${shown} von ${all} Zuständen. Wählen Sie weniger Geräte.`,
  tooManyMachines: (shown, all) => `Alarme und Aufträge sind für ${shown} von ${all} Geräten markiert.`,
  tooManyAlarms: (shown) =>
    `Nur die neuesten ${shown} Alarme einer Maschine sind markiert. Wählen Sie einen kürzeren Zeitraum.`,
  tooManyTags: (most) => `Ein Trend hat höchstens ${most} Messgrößen. Entfernen Sie zuerst einige.`,
  link: 'Link',
  linkHelp: 'Der Link enthält die Messgrößen, die Zeit, die Markierung und den Vergleich. Er erfordert eine Anmeldung.',
  save: 'Trend speichern',
  saved: 'Gespeicherte Trends',
  name: 'Name',
  replaces: 'Das ersetzt den gespeicherten Trend dieses Namens samt seinem Dashboard.',
  saveHelp: (length) =>
    `Alle Benutzer des Standorts finden ihn hier und als Dashboard. Er behält die Messgrößen und Zustände und zeigt die letzten ${length}. Datum, Markierung, Vergleich und den Wert je Schritt behält nur der Link.`,
  notSaved: (names) =>
    `Kurven mehrerer Geräte oder eines Namens, den mehrere Standorte haben, werden nicht gespeichert: ${names}`,
  cannotSave: (most) => `Ein gespeicherter Trend braucht 1 bis ${most} Kurven oder Zustände einzelner Geräte.`,
  pin: 'Messgrößen anheften',
  pinHelp:
    'Dieser Browser heftet die Messgrößen an die Übersicht. Den ganzen Trend behält nur der Link. Ein Administrator kann ihn unter einem Namen für den Standort speichern.',
};
