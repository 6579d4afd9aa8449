// `weft ui` and `weft graph`: the map of the fabric, as a web page and as text. All of it is a client of the API.
// Start with watch/fabric-watch.ts, and for the browser's part with page/app.tsx.
// May import: api, core.

export { graphText } from "./map/graph-text.ts";
export { servePage } from "./server/serve-page.ts";
export { FabricWatch } from "./watch/fabric-watch.ts";
