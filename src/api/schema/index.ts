export * from "./cluster.ts";
export * from "./engine.ts";
export * from "./error.ts";
export * from "./fields.ts";
export * from "./host.ts";
export * from "./network.ts";
export * from "./sandbox.ts";
export * from "./service.ts";
