// Discovers and calls external plugins that implement Docker's plugin protocol.
// Start with plugin.ts.
// May import: core.

export { Plugin, type PluginKind, type PluginOptions, type PluginResponse } from "./plugin.ts";
export type { PluginDirs } from "./plugin-files.ts";
