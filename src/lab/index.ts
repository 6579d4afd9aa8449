// `weft lab`: containers that act as hosts, each with a daemon, connected by a switch.
// Start with lab.ts.
// May import: api, runtime, kernel, core.

export { createLab, Lab, type NodeState } from "./lab.ts";
export type { LabNode } from "./lab-node.ts";
export { mostNodes } from "./switch.ts";
