import assert from "node:assert/strict";
import { test } from "node:test";
import type { Service, StackChange, StackSpec } from "../../../src/api/index.ts";
import { conditionState } from "../../../src/cli/deploy/deploy-in-order.ts";
import { WeftError } from "../../../src/core/index.ts";
import { sampleTask, sampleWebService } from "../../api/fake-service.ts";
import { weft } from "../cli-fixture.ts";

const input = `services:
  web: { image: example.org/app, depends_on: { migrate: { condition: service_completed_successfully } } }
  migrate: { image: example.org/app, depends_on: { db: { condition: service_healthy } } }
  proxy: { image: example.org/proxy, depends_on: [web] }
  db: { image: example.org/db }
`;
const pinned = `example.org/app:latest@sha256:${"5d".repeat(32)}`;

/** Deploys against a fake daemon whose services settle on the second poll. Returns the events in order. */
async function deploy(flags: string, broken = "", planned: Partial<StackChange> = {}) {
  const events: string[] = [];
  const requests: StackSpec[] = [];
  const polls = new Map<string, number>();
  const result = await weft(`stack deploy ${flags} -c - s`.split(" "), {
    input,
    service: {
      deployStack: async (_, stack) => {
        requests.push(stack);
        events.push(stack.DryRun ? "plan" : `deploy ${stack.Step?.Services}`);
        const names = stack.Step?.Services ?? stack.Services.map(({ Name }) => Name);
        const update = {
          Kind: "service",
          Action: stack.Step?.Services[0] === "s_proxy" ? "unchanged" : "updated",
          Version: sampleWebService.Version,
          Image: pinned,
          ...planned,
        } as const;
        return [
          { Kind: "network", Name: "s_default", Action: "unchanged", Warnings: ["careful"] },
          ...names.map((Name) => ({ ...update, Name, Fields: ["Labels"], Restarts: Name === "s_web" })),
        ];
      },
      clusterTasks: async () => [],
      service: async (Name) => {
        const count = polls.get(Name) ?? 0;
        polls.set(Name, count + 1);
        if (count === 1) events.push(`settled ${Name}`);
        const Problems = count > 0 && Name === broken ? ["exited with code 3"] : [];
        return {
          ...sampleWebService,
          Spec: { ...sampleWebService.Spec, Name },
          Converged: count > 0 && Name !== broken,
          Problems,
          FailedTask: Problems.length > 0 ? `${Name}.1` : undefined,
        };
      },
    },
  });
  return { ...result, requests, events: events.join(", ").replaceAll("s_", "") };
}

const untilMigration = "plan, deploy db, settled db, deploy migrate, settled migrate";

test("validates the stack, then deploys each service after its dependencies, even with --detach", async () => {
  const { status, events, stdout, stderr, requests } = await deploy("-d");
  assert.deepEqual([status, events], [0, `${untilMigration}, deploy web, settled web, deploy proxy`]);
  assert.equal(
    stdout,
    ["db", "migrate", "web", "proxy"].map((name) => `service s_${name} updated\n`).join(""),
  );
  assert.equal(stderr.match(/warning: careful/g)?.length, 1);
  assert.deepEqual(
    requests.map(({ Step }) => Step?.Pending.length),
    [undefined, 3, 2, 1, 0],
  );
  for (const { Services } of requests.slice(1)) assert.equal(Services[0]?.Container.Command.Image, pinned);
});

test("each step resolves an image that the manager has to ship from its own store", async () => {
  const { requests } = await deploy("-d", "", { Image: pinned.replace("example.org", "weft.local") });
  for (const { Services, Registries } of requests)
    assert.deepEqual(
      [Services[0]?.Container.Command.Image, Registries?.Resolve],
      ["example.org/db", "always"],
    );
});

test("a failed migration leaves the services that depend on it untouched", async () => {
  const { status, events, stderr } = await deploy("-q", "s_migrate");
  assert.deepEqual([status, events], [1, untilMigration]);
  assert.match(stderr, /exited with code 3.*stopped before changing s_web, s_proxy/s);
});

test("says what relative mounts became, and mentions read-only uploads if a task fails", async () => {
  const mount = { Service: "", IsNew: true, IsEmpty: false, HidesFiles: false };
  const Mounts = [
    { ...mount, Path: "conf", Target: "/etc/app" },
    { ...mount, Path: "data", Target: "/data", Volume: "s_data", IsEmpty: true },
    { ...mount, Path: "old", Target: "/old", Volume: "s_old", IsNew: false },
    { ...mount, Path: "seed", Target: "/seed", Volume: "s_seed", IsNew: false, HidesFiles: true },
  ];
  for (const broken of ["s_migrate", "s_proxy"]) {
    const { stdout, stderr } = await deploy("-q", broken, { Mounts });
    assert.deepEqual(stdout.split("\n").slice(0, 4), [
      "service s_db updated",
      "  uploaded read-only: ./conf",
      "  ./data is the new, empty volume s_data",
      "  ./seed is the existing volume s_seed, so your local files are not uploaded",
    ]);
    assert.match(
      stderr,
      /code 3.*uploaded files are read-only: \/etc\/app \(\.\/conf\)\. If it writes there/,
    );
  }
});

test("a failed dependency in the short syntax fails the command but holds nothing back", async () => {
  const { status, events } = await deploy("-q", "s_web");
  assert.equal(status, 1);
  assert.match(events, /deploy proxy/);
});

test("reports a service as updated if an earlier step already made its planned change", async () => {
  assert.match((await deploy("-d")).stdout, /^service s_proxy updated$/m);
});

test("--dry-run only prints the plan", async () => {
  const { events, stdout } = await deploy("--dry-run");
  assert.equal(events, "plan");
  assert.match(stdout, /s_db.*s_migrate.*s_web.*s_proxy/s);
  assert.match(stdout, /^service s_web would be updated and restarted \(Labels\)$/m);
  assert.match(stdout, /^service s_db would be updated in place \(Labels\)$/m);
});

test("a rejected dry run prints its plan, then every problem", async () => {
  const plan = [{ Kind: "service", Name: "s_db", Action: "created", Placement: "on a" }];
  const details = { plan, problems: ["one", "two"], parts: ["service s_db", ""] };
  const service = {
    deployStack: () => Promise.reject(new WeftError("PORT_IN_USE", "one\ntwo", { details })),
  };
  const dry = await weft("stack deploy --dry-run -c - s".split(" "), { input, service });
  assert.deepEqual([dry.status, dry.stdout], [1, "service s_db would be created on a\n"]);
  assert.match(dry.stderr, /^weft: .*:5: one\nweft: two\n$/);
  const real = await weft("stack deploy -c - s".split(" "), { input, service });
  assert.deepEqual([real.status, real.stdout, real.stderr], [1, "", dry.stderr]);
});

test("service_started needs a started task, and service_healthy a converged service", () => {
  const { Version, Spec } = sampleWebService;
  const updating: Partial<Service> = {
    UpdateStatus: { State: "updating", Message: "", Changed: "", Version },
  };
  for (const [State, fields, expected] of [
    ["preparing", {}, "pending pending"],
    ["starting", {}, "done pending"],
    ["running", updating, "pending pending"],
    ["running", { Converged: true }, "done done"],
    ["failed", { Problems: Array.of("exited") }, "done failed"],
    ["rejected", { Problems: Array.of("no such image") }, "failed failed"],
  ] as const) {
    const service = { ...sampleWebService, Converged: false, Stable: false, ...fields };
    const tasks = [{ ...sampleTask, Service: Spec.Name, State }];
    const states = (["service_started", "service_healthy"] as const).map(
      (condition) => conditionState(condition, service, tasks, Version).state,
    );
    assert.equal(states.join(" "), expected, State);
  }
});
