import assert from "node:assert/strict";
import { test } from "node:test";
import { nextStep, roleStateOf } from "../../../src/cluster/node/role-state.ts";
import { parseAddress } from "../../../src/core/index.ts";

const listen = { host: "0.0.0.0", port: 2377 };
const etcd = { member: "7", address: parseAddress("192.0.2.1"), certificate: "", key: "" };

/** The host's local manager state. */
const local = {
  nothing: undefined,
  own: { store: "own", listen },
  etcd: { store: "etcd", listen, etcd },
} as const;
/** The host's role according to the cluster records. */
const recorded = {
  unknown: undefined,
  worker: { role: "worker" },
  "new manager": { role: "manager" },
  "sole manager": { role: "manager", membership: { state: "sole" } },
  learner: { role: "manager", membership: { state: "learner", member: "7" } },
  voter: { role: "manager", membership: { state: "voter", member: "7" } },
  "another learner": { role: "manager", membership: { state: "learner", member: "8" } },
  "demoted voter": { role: "worker", membership: { state: "voter", member: "7" } },
  "another demoted voter": { role: "worker", membership: { state: "voter", member: "8" } },
} as const;

for (const [has, is, state, step, stepAlone = step] of [
  ["nothing", "unknown", "worker", "nothing"],
  ["nothing", "worker", "worker", "nothing"],
  ["nothing", "new manager", "worker", "nothing"],
  ["nothing", "demoted voter", "worker", "nothing"],
  ["nothing", "learner", "promoted", "join etcd"],
  ["own", "unknown", "sole manager", "found etcd", "serve"],
  ["own", "sole manager", "sole manager", "found etcd", "serve"],
  ["own", "worker", "dismissed", "erase records"],
  ["etcd", "unknown", "joining", "serve"],
  ["etcd", "sole manager", "joining", "serve"],
  ["etcd", "new manager", "joining", "serve"],
  ["etcd", "learner", "joining", "serve"],
  ["etcd", "voter", "voter", "serve"],
  ["etcd", "demoted voter", "leaving", "only vote"],
  ["etcd", "worker", "dismissed", "erase records"],
  ["etcd", "another learner", "dismissed", "erase records"],
  ["etcd", "another demoted voter", "dismissed", "erase records"],
] as const)
  test(`a node with local manager storage '${has}' and assigned role '${is}' is in state '${state}'`, () => {
    const facts = { management: local[has], own: recorded[is] };
    const steps = [true, false].map((hasOtherManagers) => nextStep({ ...facts, hasOtherManagers }));
    assert.deepEqual([roleStateOf(facts), steps], [state, [step, stepAlone]]);
  });
