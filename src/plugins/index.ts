// Discovers and calls external plugins that implement Docker's plugin protocol.
// Start with plugin.ts.
// May import: core.

export { Plugin, type PluginAnswer, type PluginKind, type PluginOptions } from "./plugin.ts";
export type { PluginFolders } from "./plugin-files.ts";
