import type * as english from './texts';

export const trend: typeof english.trend = {
  open: 'Tendencia',
  from: 'Desde',
  to: 'Hasta',
  show: 'Mostrar',
  wrongRange: 'El inicio debe estar en el pasado, antes del final y como máximo un año antes.',
  compare: 'Comparar con',
  comparisons: { none: 'Nada', shift: 'El turno anterior', day: 'Un día antes', week: 'Una semana antes' },
  earlier: (name) => `${name}, antes`,
  compared: (times) => `Antes: ${times}`,
  marked: (times) => `Marcado: ${times}`,
  noShift: 'No hay un turno anterior en las tres semanas previas.',
  alarms: 'Alarmas',
  orders: 'Órdenes',
  order: 'Orden',
  events: 'Alarmas y órdenes',
  addMachine: 'Agregar una máquina',
  asStates: 'Una banda de estados',
  asCurve: 'Una curva',
  noTags: 'Ningún dispositivo ha enviado variables todavía',
  noTagsOf: (machine) => `${machine} no tiene variables que mostrar`,
  withoutStates:
    'Con este nodo o usuario no se pueden dibujar estados. El código de un estado se trata como un número, así que su media no dice nada.',
  noValues: (name) => `${name}: sin números en este periodo.`,
  noEarlier: (name) => `${name}: sin números en el periodo anterior.`,
  mixedUnits: (name) => `${name}: los dispositivos tienen unidades distintas. Elija una curva por dispositivo.`,
  unweighted: (name: string) =>
    `${name}: hay muchas lecturas o dispositivos, así que la curva es el promedio de las lecturas. El promedio en el tiempo se puede elegir, pero tarda más.`,
  held: (name: string) => `${name}: donde no llegó ninguna lectura, la curva continúa la última.`,
  truncated: (name) => `${name}: pueden faltar algunos valores. Elija menos dispositivos.`,
  tooManyBands: (shown, all) => `La tendencia muestra ${shown} de ${all} estados. Elija menos dispositivos.`,
  tooManyMachines: (shown, all) => `Se marcan las alarmas y órdenes de ${shown} de ${all} dispositivos.`,
  tooManyAlarms: (shown) =>
    `Solo se marcan las ${shown} alarmas más recientes de una máquina. Elija un periodo más corto.`,
  tooManyTags: (most) => `Una tendencia tiene como máximo ${most} variables. Quite algunas primero.`,
  link: 'Enlace',
  linkHelp: 'El enlace incluye las variables, el periodo, la marca y la comparación. Requiere iniciar sesión.',
  save: 'Guardar tendencia',
  saved: 'Tendencias guardadas',
  name: 'Nombre',
  replaces: 'Esto reemplaza la tendencia guardada con ese nombre y su tablero.',
  saveHelp: (length) =>
    `Todos los usuarios del sitio la encuentran aquí y como tablero. Conserva las variables y los estados, y muestra un periodo de ${length} hasta ahora. Solo el enlace conserva las fechas, la marca, la comparación y el valor de cada intervalo.`,
  notSaved: (names) =>
    `No se guardan las curvas que combinan dispositivos ni las de un nombre que tienen varios sitios: ${names}`,
  cannotSave: (most) => `Una tendencia guardada necesita de 1 a ${most} curvas o estados de dispositivos individuales.`,
  pin: 'Fijar las variables',
  pinHelp:
    'Este navegador fija las variables en el resumen. Solo el enlace conserva toda la tendencia. Un administrador puede guardarla con un nombre para el sitio.',
};
