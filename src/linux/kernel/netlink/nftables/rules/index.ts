export * from "./clause.ts";
export { filterChain, natChain, rule, rules } from "./compile.ts";
export * from "./term.ts";
