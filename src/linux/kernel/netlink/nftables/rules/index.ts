export * from "./clause.ts";
export { rule, rules } from "./compile.ts";
export * from "./term.ts";
