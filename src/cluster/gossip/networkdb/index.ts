export { NetworkDb } from "./network-db.ts";
export type { NetworkDbOptions } from "./options.ts";
export type { TableChange } from "./watchers.ts";
