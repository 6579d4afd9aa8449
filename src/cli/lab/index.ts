// `weft lab`: simulates hosts with containers that each run a daemon and share a virtual switch.
// Start with lab.ts.
// May import: containers/runtime, api, linux/kernel, core.

export { createLab, Lab, type LabNodeState } from "./lab.ts";
export type { LabNode } from "./lab-node.ts";
export { maxNodes } from "./switch.ts";
