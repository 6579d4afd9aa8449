// `weft ui` and `weft graph`: the network map as a web page and as text. Both are ordinary API clients.
// Start with watch/snapshot-watch.ts, and for the browser's part with page/app.tsx.
// May import: api, core.

export { graphText } from "./map/graph-text.ts";
export { servePage } from "./server/serve-page.ts";
export { SnapshotWatch } from "./watch/snapshot-watch.ts";
