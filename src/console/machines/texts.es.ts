import { plural } from '../languages/plural';
import type * as english from './texts';

const machines = (count: number) => plural(count, 'máquina', 'máquinas');

export const types: typeof english.types = {
  count: machines,
  make: 'Crear un tipo a partir de esta máquina',
  makeVerb: 'Crear el tipo',
  makeHelp: (name) =>
    `El tipo recibe la fuente, los tags, las reglas y el tablero de ${name}, que sigue funcionando igual. Las demás máquinas solo necesitarán un nombre y una dirección.`,
  saveFirst: 'Guarde primero sus cambios.',
  typeName: 'Nombre del tipo',
  members: 'Máquinas de este tipo',
  noMembers: 'Ninguna máquina tiene este tipo aún.',
  openForm: 'Editar en un formulario',
  openType: (name) => `Abrir el tipo ${name}`,
  ofType: (name) => `Máquinas del tipo ${name}`,
  inherits: 'Un campo vacío tiene el valor del tipo, que se muestra en gris. Complételo para sustituirlo.',
  inherited: (value) => `Del tipo: ${value}`,
  override: 'Sustituir',
  noType: 'Ninguno, o según su nombre',
  sourceKind: 'Clase de fuente',
  noSource: 'Ninguna',
  placeholders: `\${name} representa la máquina. Cualquier otra palabra, como en \${address}, es un parámetro que completa cada máquina.`,
  common: 'Tags, estados y contadores',
  rules: 'Reglas de alarma',
  addRule: 'Agregar una regla',
  removeRule: 'Quitar esta regla',
  ruleName: 'Nombre de la regla',
  quoted: 'Dígitos entre comillas',

  add: 'Agregar máquinas',
  addTitle: (type) => `Agregar máquinas del tipo ${type}`,
  addHelp:
    'Escriba una fila por máquina, o haga clic en una celda y pegue filas de una hoja de cálculo, con o sin sus títulos en inglés. Una fila con un nombre conocido cambia esa máquina. Un lugar nuevo se convierte en una línea.',
  cell: (title, row) => `${title} en la fila ${row}`,
  title: (column) => `Título de la columna ${column}`,
  row: (row, problem) => `Fila ${row}: ${problem}`,
  fileHint: 'En lugar de la tabla. Su primera fila tiene los títulos de las columnas.',
  newPlaces: (names) => `Líneas nuevas: ${names}`,

  affected: 'Qué cambia',
  unchanged: 'Ninguna máquina cambia.',
  matching: (patterns) => `Dispositivos llamados ${patterns}`,
  keep: (count, keys) => `${machines(count)} ${count === 1 ? 'conserva' : 'conservan'} su propio valor de ${keys}`,
  andMore: (count) => `y ${count} más`,
  past: (tags) => `Cambia el significado de ${tags}. ¿Vale eso también para el pasado?`,
  always: 'Siempre ha sido así',
  fromNow: 'A partir de ahora',

  consequences: 'Consecuencias',
  entries: 'Entradas',
  adds: (entries) => `Añade ${entries}`,
  removes: (entries) => `Elimina ${entries}`,
  lastChanges: 'Últimos cambios',
  deleted: 'Eliminados',
  rename: 'Renombrar',
  newName: 'Nombre nuevo',
  ruleOfType: (type) => `del tipo ${type}`,
  noEdits: 'No hay cambios registrados.',
  restore: 'Restaurar',
  undo: 'Deshacer',
  restoreAfter: (name, time) => `${name} vuelve a como estaba después del cambio de ${time}.`,
  restoreBefore: (name, time) => `${name} vuelve a como estaba antes del cambio de ${time}.`,
  restoreHelp: 'Conserva sus contraseñas actuales. Se descartan los cambios sin guardar del formulario.',
  records: 'Registros de auditoría',
  changedMeanwhile:
    'Otro usuario cambió o eliminó esta definición desde que usted la cargó, así que no se cambió nada. Copie lo que necesite, vuelva a cargar la página y repita su cambio.',

  guesses: (count) => `Cómo se leen los tags (${count})`,
  readAs: {
    text: (tag) => `“${tag}” se lee como texto`,
    number: (tag) => `Los dígitos entre comillas de “${tag}” se leen como números`,
    time: (tag) => `“${tag}” se lee como la hora del evento`,
    notTime: (tag) => `“${tag}” no se lee como la hora del evento`,
  },
  looksLike: {
    lifetime_counter: 'Parece un contador que nunca se reinicia.',
    resetting_counter: 'Parece un contador que se pone a 0.',
    net_counter: 'Parece un medidor que también cuenta hacia atrás.',
    down_counter: 'Parece un contador descendente.',
    amount: 'Cada lectura parece la cantidad desde la anterior.',
    amount_at_start: 'Cada lectura parece la cantidad de su día.',
  },
  countSo: 'Contarlo así',
  guess: ': una suposición',
  changeTo: { text: 'Leer como texto', number: 'Leer como números' },

  trial: 'Esquema a prueba',
  trialCounts: (schema, type, rejected, checked) =>
    `El esquema ${schema} habría rechazado ${rejected} de ${checked} eventos del tipo ${type}.`,
  trialSince: 'Contado desde',
};
