// The replan check in every in-memory test finds plans that a change misses. These cases guard the other direction:
// a change must not recompute plans that it can't affect.
import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../../src/core/index.ts";
import type { CommitContext } from "../../../../src/network/cnm/commit/commit-context.ts";
import { affectedBy } from "../../../../src/network/cnm/commit/dependencies.ts";
import { listChanges, type RecordChanges, setInMemory } from "../../../../src/network/cnm/commit/save.ts";
import type { PlanRef } from "../../../../src/network/cnm/plans/planner.ts";
import type { Tables } from "../../../../src/network/cnm/records/tables.ts";
import { idOf, RecordFixture } from "../policies/record-fixture.ts";

/** `web` is on `front` with `db`, and alone on `back`. Each network has a service and a remote endpoint. */
function twoNetworks(): RecordFixture {
  const fixture = new RecordFixture();
  for (const [index, name] of ["front", "back"].entries()) {
    const { id: network } = fixture.network(name);
    const vips = [parseAddress(`10.${index + 1}.0.100`)];
    const service = {
      network,
      name,
      aliases: [],
      vips,
      ports: [],
      open: [],
      balance: "round-robin",
    } as const;
    fixture.tables.services.set({ ...service, id: idOf(`on-${name}`) });
    fixture.remote(`far-${name}`, name, `10.${index + 1}.0.50`);
  }
  fixture.container("web", { front: "10.1.0.2", back: "10.2.0.2" });
  fixture.container("db", { front: "10.1.0.3" });
  return fixture;
}

const web = (tables: Tables) => tables.findSandbox("web");
const webOn = (tables: Tables, network: string) =>
  tables.endpointsIn(idOf("web")).find((one) => one.network === network) ?? assert.fail();
const leave =
  (network: string) =>
  (tables: Tables): RecordChanges => ({
    endpoints: [{ ...webOn(tables, network), state: "leaving", afterLeave: "disconnected" }],
  });

const cases: Readonly<Record<string, readonly [(tables: Tables) => RecordChanges, readonly string[]]>> = {
  "a change of state between connecting and connected": [
    (tables) => ({ endpoints: [{ ...webOn(tables, "front"), state: "connecting" }] }),
    [],
  ],
  "a new resolv.conf": [
    (tables) => ({ sandboxes: [{ ...web(tables), hostResolvConf: "new" }] }),
    ["sandbox web"],
  ],
  "a new hostname": [
    (tables) => ({ sandboxes: [{ ...web(tables), hostname: "new" }] }),
    [
      "sandbox web",
      "endpoint web-front",
      "on-front in web-front",
      "endpoint web-back",
      "on-back in web-back",
    ],
  ],
  "a disconnect": [leave("front"), ["sandbox web", "endpoint web-front", "on-front in web-front"]],
  "the last disconnect from a network": [
    leave("back"),
    ["sandbox web", "endpoint web-back", "on-back in web-back", "remote far-back"],
  ],
  "a new backend": [
    (tables) => {
      const { join, ...endpoint } = webOn(tables, "front");
      return {
        endpoints: [{ ...endpoint, join: { ...join, backend: { service: idOf("on-front"), weight: 1 } } }],
      };
    },
    ["endpoint web-front", "on-front in web-front"],
  ],
  "attaching the host to a network that has containers": [
    (tables) => ({ networks: [{ ...tables.findNetwork("front"), meshAddresses: [] }] }),
    ["network front", "service on-front"],
  ],
  "a removed remote endpoint": [() => ({ removed: { remotes: [idOf("far-front")] } }), ["remote far-front"]],
  "a removed service": [
    () => ({ removed: { services: [idOf("on-front")] } }),
    ["service on-front", "on-front in web-front,db-front"],
  ],
};

function describe(ref: PlanRef): string {
  if (ref.plan === "clients") return `${ref.service} in ${ref.endpoints}`;
  return "id" in ref ? `${ref.plan} ${ref.id}` : ref.plan;
}

for (const [what, [change, expected]] of Object.entries(cases))
  test(`${what} affects only the plans that depend on it`, () => {
    const { tables, context } = twoNetworks();
    const changes = listChanges(tables, change(tables));
    setInMemory({ tables, writing: new Set() } as CommitContext, changes); // no other fields are read
    const { local = [], remotes = [], services = [] } = affectedBy(context, changes);
    assert.deepEqual([...local, ...remotes, ...services].map(describe), expected);
  });
