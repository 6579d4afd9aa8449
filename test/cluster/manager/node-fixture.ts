import type { NodeRecord } from "../../../src/cluster/index.ts";
import { type Id, parseAddress } from "../../../src/core/index.ts";

/** Builds a worker's node record, with optional overrides. */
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
