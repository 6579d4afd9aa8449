// Converts stored data from every released format. No other module knows an old format.
// Start with formats.ts.
// May import: core, core/store.

export { clusterSchema, formatVersion, hostSchema, unmarkedFormat } from "./formats.ts";
