import { assignAddresses, giveUp } from "../../../src/cluster/index.ts";

/** Like assignAddresses(), but throws a shortage's error. */
export function assignOrThrow(...args: Parameters<typeof assignAddresses>) {
  const result = assignAddresses(...args);
  return "error" in result ? giveUp(result) : result;
}
