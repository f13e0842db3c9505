import { plural } from '../languages/plural';
import type * as english from './texts';

const machines = (count: number) => plural(count, 'Maschine', 'Maschinen');

export const types: typeof english.types = {
  count: machines,
  make: 'Aus dieser Maschine einen Typ machen',
  makeVerb: 'Typ erstellen',
  makeHelp: (name) =>
    `Der Typ erhält Quelle, Tags, Regeln und Dashboard von ${name}; die Maschine arbeitet wie zuvor. Weitere Maschinen brauchen dann nur einen Namen und eine Adresse.`,
  saveFirst: 'Speichern Sie zuerst Ihre Änderungen.',
  typeName: 'Name des Typs',
  members: 'Maschinen dieses Typs',
  noMembers: 'Noch hat keine Maschine diesen Typ.',
  openForm: 'Im Formular bearbeiten',
  openType: (name) => `Typ ${name} öffnen`,
  ofType: (name) => `Maschinen des Typs ${name}`,
  inherits:
    'Ein leeres Feld hat den Wert des Typs, der grau angezeigt wird. Füllen Sie es aus, um ihn zu überschreiben.',
  inherited: (value) => `Vom Typ: ${value}`,
  override: 'Überschreiben',
  noType: 'Keiner, oder nach dem Namen',
  sourceKind: 'Art der Quelle',
  noSource: 'Keine',
  placeholders: `\${name} steht für die Maschine. Jedes andere Wort, wie in \${address}, ist ein Parameter, den jede Maschine ausfüllt.`,
  common: 'Tags, Zustände und Zähler',
  rules: 'Alarmregeln',
  addRule: 'Regel hinzufügen',
  removeRule: 'Diese Regel entfernen',
  ruleName: 'Name der Regel',
  quoted: 'Ziffern in Anführungszeichen',

  add: 'Maschinen hinzufügen',
  addTitle: (type) => `Maschinen des Typs ${type} hinzufügen`,
  addHelp:
    'Geben Sie für jede Maschine eine Zeile ein, oder klicken Sie in eine Zelle und fügen Sie Zeilen aus einer Tabelle ein, mit oder ohne englische Spaltentitel. Eine Zeile mit bekanntem Namen ändert diese Maschine. Ein neuer Ort wird zu einer Linie.',
  cell: (title, row) => `${title} in Zeile ${row}`,
  title: (column) => `Titel der Spalte ${column}`,
  row: (row, problem) => `Zeile ${row}: ${problem}`,
  fileHint: 'Statt der Tabelle. Die erste Zeile enthält die Titel der Spalten.',
  newPlaces: (names) => `Neue Linien: ${names}`,

  affected: 'Was sich ändert',
  unchanged: 'Keine Maschine ändert sich.',
  matching: (patterns) => `Geräte namens ${patterns}`,
  keep: (count, keys) => `${machines(count)} ${count === 1 ? 'behält' : 'behalten'} ihren eigenen Wert für ${keys}`,
  andMore: (count) => `und ${count} weitere`,
  past: (tags) => `Die Bedeutung von ${tags} ändert sich. Gilt das auch für die Vergangenheit?`,
  always: 'Es war schon immer so',
  fromNow: 'Ab jetzt',

  consequences: 'Folgen',
  entries: 'Einträge',
  adds: (entries) => `Fügt ${entries} hinzu`,
  removes: (entries) => `Entfernt ${entries}`,
  lastChanges: 'Letzte Änderungen',
  deleted: 'Gelöscht',
  rename: 'Umbenennen',
  newName: 'Neuer Name',
  ruleOfType: (type) => `vom Typ ${type}`,
  noEdits: 'Es sind keine Änderungen aufgezeichnet.',
  restore: 'Wiederherstellen',
  undo: 'Rückgängig',
  restoreAfter: (name, time) => `${name} erhält den Stand nach der Änderung von ${time}.`,
  restoreBefore: (name, time) => `${name} erhält den Stand vor der Änderung von ${time}.`,
  restoreHelp: 'Die aktuellen Passwörter bleiben. Ungespeicherte Änderungen im Formular werden verworfen.',
  records: 'Protokolleinträge',
  changedMeanwhile:
    'Ein anderer Benutzer hat diese Definition seit dem Laden geändert oder gelöscht, daher wurde nichts geändert. Kopieren Sie, was Sie brauchen, laden Sie die Seite neu und wiederholen Sie Ihre Änderung.',

  guesses: (count) => `Wie Tags gelesen werden (${count})`,
  readAs: {
    text: (tag) => `„${tag}“ wird als Text gelesen`,
    number: (tag) => `Ziffern in Anführungszeichen von „${tag}“ werden als Zahlen gelesen`,
    time: (tag) => `„${tag}“ wird als Zeit des Ereignisses gelesen`,
    notTime: (tag) => `„${tag}“ wird nicht als Zeit des Ereignisses gelesen`,
  },
  looksLike: {
    lifetime_counter: 'Das sieht aus wie ein Zähler, der nie neu beginnt.',
    resetting_counter: 'Das sieht aus wie ein Zähler, der auf 0 zurückgesetzt wird.',
    net_counter: 'Das sieht aus wie ein Zähler, der auch rückwärts läuft.',
    down_counter: 'Das sieht aus wie ein Zähler, der abwärts zählt.',
    amount: 'Jeder Messwert sieht aus wie die Menge seit dem vorigen.',
    amount_at_start: 'Jeder Messwert sieht aus wie die Menge seines Tages.',
  },
  countSo: 'So zählen',
  guess: ': eine Vermutung',
  changeTo: { text: 'Als Text lesen', number: 'Als Zahlen lesen' },

  trial: 'Schema im Probebetrieb',
  trialCounts: (schema, type, rejected, checked) =>
    `Das Schema ${schema} hätte ${rejected} von ${checked} Ereignissen des Typs ${type} abgewiesen.`,
  trialSince: 'Gezählt seit',
};
