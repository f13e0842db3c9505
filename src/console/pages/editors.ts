// The pages that edit entries and definitions. The console loads them when the first one is opened.
export { Definition } from './definition';
export { Setup } from './setup';
