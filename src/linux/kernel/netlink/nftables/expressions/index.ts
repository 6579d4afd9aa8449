export type { Comparison } from "./compare.ts";
export type { CtDirection, CtKey } from "./conntrack.ts";
export type { Dynset } from "./dynset.ts";
export { type Expression, expressionList } from "./expression.ts";
export type { MetaKey } from "./meta.ts";
export type { PayloadBase } from "./payload.ts";
export type { FibResult, FibSelector } from "./routing.ts";
