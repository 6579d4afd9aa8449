import type { NodeRecord } from "../../../src/cluster/index.ts";
import { type Id, parseAddress } from "../../../src/core/index.ts";

/** Returns the record of a worker, with the fields that matter to a test. */
export function nodeRecord(id: Id, fields: Partial<NodeRecord> = {}): NodeRecord {
  const address = parseAddress("192.0.2.1");
  const names = { hostname: "host1", version: "", labels: {} };
  return {
    id,
    number: 1,
    ...names,
    role: "worker",
    availability: "active",
    address,
    vtep: address,
    subnets: [],
    joined: 0,
    ...fields,
  };
}
