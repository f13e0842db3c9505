// The texts of machine types, of the preview of a change, and of the history of an entry.
const machines = (count: number) => (count === 1 ? '1 machine' : `${count} machines`);

export const types = {
  count: machines,
  make: 'Make a type of this machine',
  makeVerb: 'Make the type',
  makeHelp: (name: string) =>
    `The type gets the source, tags, rules and dashboard of ${name}, which works as before. Further machines then need only a name and an address.`,
  saveFirst: 'Save your changes first.',
  typeName: 'Name of the type',
  members: 'Machines of this type',
  noMembers: 'No machine has this type yet.',
  openForm: 'Edit in a form',
  openType: (name: string) => `Open the type ${name}`,
  ofType: (name: string) => `Machines of the type ${name}`,
  inherits: 'An empty field has the value of the type, which is shown in gray. Fill it to override that.',
  inherited: (value: string) => `From the type: ${value}`,
  override: 'Override',
  noType: 'None, or by its name',
  sourceKind: 'Kind of source',
  noSource: 'None',
  placeholders: `\${name} stands for the machine. Any other word, as in \${address}, is a parameter that each machine fills in.`,
  common: 'Tags, states and counters',
  rules: 'Alarm rules',
  addRule: 'Add a rule',
  removeRule: 'Remove this rule',
  ruleName: 'Name of the rule',
  quoted: 'Digits in quotes',

  add: 'Add machines',
  addTitle: (type: string) => `Add machines of the type ${type}`,
  addHelp:
    'Type a row for each machine, or click a cell and paste rows from a spreadsheet, with or without their titles. A row with a known name changes that machine. A new place becomes a line.',
  cell: (title: string, row: number) => `${title} in row ${row}`,
  title: (column: number) => `Title of column ${column}`,
  row: (row: number, problem: string) => `Row ${row}: ${problem}`,
  fileHint: 'Instead of the table. Its first row has the titles of the columns.',
  newPlaces: (names: string) => `New lines: ${names}`,

  affected: 'What changes',
  unchanged: 'No machine changes.',
  matching: (patterns: string) => `Devices named ${patterns}`,
  keep: (count: number, keys: string) =>
    `${machines(count)} ${count === 1 ? 'keeps its' : 'keep their'} own value of ${keys}`,
  andMore: (count: number) => `and ${count} more`,
  past: (tags: string) => `The meaning of ${tags} changes. Does that also hold for the past?`,
  always: 'It has always been so',
  fromNow: 'From now on',

  noEdits: 'No edits are recorded.',
  restore: 'Restore',
  undo: 'Undo',
  restoreAfter: (name: string, time: string) => `${name} becomes what it was after the edit of ${time}.`,
  restoreBefore: (name: string, time: string) => `${name} becomes what it was before the edit of ${time}.`,
  restoreHelp: 'It keeps its present passwords. Unsaved changes in the form are discarded.',
  records: 'Audit records',
  changedMeanwhile:
    'Another user has changed or deleted this definition since you loaded it, so nothing was changed. Copy what you need, load the page again, and repeat your edit.',

  guesses: (count: number) => `How tags are read (${count})`,
  readAs: {
    text: (tag: string) => `“${tag}” is read as text`,
    number: (tag: string) => `Digits in quotes of “${tag}” are read as numbers`,
    time: (tag: string) => `“${tag}” is read as the time of the event`,
    notTime: (tag: string) => `“${tag}” is not read as the time of the event`,
  },
  looksLike: {
    lifetime_counter: 'This looks like a counter that never restarts.',
    resetting_counter: 'This looks like a counter that is reset to 0.',
    net_counter: 'This looks like a meter that also runs backward.',
    down_counter: 'This looks like a counter that counts down.',
    amount: 'Each reading looks like the amount since the one before.',
    amount_at_start: 'Each reading looks like the amount of its day.',
  },
  countSo: 'Count it that way',
  guess: ': a guess',
  changeTo: { text: 'Read as text', number: 'Read as numbers' },

  trial: 'Schema on trial',
  trialCounts: (schema: string, type: string, rejected: string, checked: string) =>
    `The schema ${schema} would have rejected ${rejected} of ${checked} events of the type ${type}.`,
  trialSince: 'Counted since',
};
