import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import type { Deploy, DeployProgress, StackChange } from "../../../src/api/index.ts";
import { WeftError } from "../../../src/core/index.ts";
import { type AllOperations, sampleDeploy, sampleWebService } from "../../api/fake-service.ts";
import { weft } from "../cli-fixture.ts";

const input = `services:
  web: { image: example.org/app, depends_on: { migrate: { condition: service_completed_successfully } } }
  migrate: { image: example.org/app }
`;
const plan: readonly StackChange[] = [
  { Kind: "service", Name: "web", Action: "updated", Fields: ["Env"], Deploy: 7 },
];
const halfway = {
  Steps: [
    { Kind: "service", Name: "migrate", Action: "updated", IsApplied: true },
    { Kind: "service", Name: "web", Action: "updated", IsApplied: false },
  ],
} satisfies Partial<Deploy>;

const progress = (deploy: Partial<Deploy>, fields: Partial<DeployProgress> = {}): DeployProgress => ({
  Deploy: { ...sampleDeploy, ...deploy },
  Services: [],
  Tasks: [],
  RemovedTasks: [],
  EarlierJobs: [],
  ...fields,
});

function run(command: string, updates: readonly DeployProgress[], service: Partial<AllOperations> = {}) {
  async function* deployProgress() {
    yield* updates;
  }
  return weft(`stack ${command}`.split(" "), {
    input,
    env: { WEFT_AUTHOR: "ci" },
    service: {
      deployStack: async () => plan,
      deployProgress,
      stackHistory: () => [{ ...sampleDeploy, Number: 6 }],
      ...service,
    },
  });
}

test("submits the stack once, with its dependencies and author, and then only watches", async () => {
  const requests: unknown[] = [];
  const { status, stdout } = await run(
    "deploy -c - app",
    [progress({ State: "running", ...halfway }), progress({})],
    {
      deployStack: async (_, { DryRun, Dependencies, Author }) => {
        if (!DryRun) requests.push({ Dependencies, Author });
        return plan;
      },
    },
  );
  const Condition = "service_completed_successfully";
  const Dependencies = [{ Service: "app_web", On: "app_migrate", Condition, Required: true }];
  assert.deepEqual(requests, [{ Dependencies, Author: "ci" }]);
  assert.deepEqual([status, stdout], [0, "service web will be updated in place (Env)\nDeploy 7 succeeded\n"]);
});

test("--detach returns once the last service is applied, and not before", async () => {
  const waiting = progress({ State: "running", ...halfway });
  const applied = await run("deploy -d -c - app", [
    waiting,
    progress({ State: "running" }),
    progress({ State: "failed" }),
  ]);
  assert.equal(applied.status, 0);
  assert.match(
    applied.stdout,
    /^Deploy 7 continues in the background. To follow it, run weft stack watch app/m,
  );
  assert.equal(
    (await run("deploy -d -c - app", [waiting, progress({ State: "failed", ...halfway })])).status,
    1,
  );
});

test("a failure says what was left undone, shows the task's log, and suggests a rollback only if it would work", async () => {
  const failure = progress(
    { State: "failed", Message: "exited", FailedTask: "web.1", ...halfway },
    { Services: [sampleWebService] },
  );
  const { status, stderr } = await run("deploy -q -c - app", [failure], {
    rollbackStack: async () => plan,
  });
  assert.equal(status, 1);
  assert.match(
    stderr,
    /^Last log lines of web.1:\n {2}hello\nweft: deploy 7 failed before it changed web: exited\. /m,
  );
  assert.match(stderr, /To undo the deploy, run weft stack rollback app\n$/);
  for (const rollbackStack of [
    async () => [],
    () => Promise.reject(new WeftError("INVALID_REQUEST", "first")),
  ])
    assert.match((await run("deploy -q -c - app", [failure], { rollbackStack })).stderr, /: exited\n$/);
});

test("blames read-only uploads only if the task's log shows a failed write", async () => {
  const failure = progress(
    { State: "failed", Message: "exited", FailedTask: "web.1" },
    { Services: [sampleWebService] },
  );
  const Mounts = [
    { Service: "web", Path: "conf", Target: "/etc/app", IsNew: false, IsEmpty: false, HidesFiles: false },
  ];
  for (const [Text, isBlamed] of [
    ["touch: /etc/app/x: Read-only file system", true],
    ["Error: EROFS, open '/etc/app/x'", true],
    ['syntax error at or near "TABEL"', false],
    ["cannot execute INSERT in a read-only transaction", false],
  ] as const) {
    const { stderr } = await run("deploy -q -c - app", [failure], {
      deployStack: async () => plan.map((change) => ({ ...change, Mounts })),
      async *serviceLogs() {
        yield { Task: "web.1", Node: "east", Stream: "stderr", Time: sampleDeploy.Started, Text };
      },
    });
    assert.equal(stderr.includes("Its uploaded files are read-only: /etc/app (./conf)"), isBlamed, stderr);
  }
});

test("both commands say that one deploy has taken over, and the older one doesn't advise undoing the newer", async () => {
  const ended = progress({ State: "superseded", Message: "deploy 8 by ann took over", ...halfway });
  const older = await run("deploy -c - app", [ended], { rollbackStack: async () => plan });
  assert.deepEqual(
    [older.status, older.stderr],
    [1, "weft: deploy 7 was superseded before it changed web: deploy 8 by ann took over\n"],
  );
  const waiting = progress({ State: "running", Supersedes: 6, ...halfway }, { EarlierJobs: ["migrate"] });
  const newer = await run("watch app", [waiting, waiting, progress({ Supersedes: 6 })]);
  assert.deepEqual(newer.stdout.split("\n"), [
    "Deploy 7 takes over from deploy 6, which had not finished",
    "Waiting for job migrate of an earlier deploy. To stop it, run weft service rm migrate",
    "Deploy 7 succeeded",
    "",
  ]);
});

test("a degraded deploy exits with code 1", async () => {
  const { status, stderr } = await run("watch app", [
    progress({ State: "degraded", Message: "task was killed" }),
  ]);
  assert.deepEqual([status, stderr], [1, "weft: deploy 7 made all of its changes, but: task was killed\n"]);
});

test("keeps following the same deploy after the manager has lost its quorum", async () => {
  const asked: unknown[] = [];
  async function* deployProgress(_: string, number: number | undefined) {
    yield progress({ State: asked.push(number) === 1 ? "running" : "succeeded" });
    throw new WeftError("NO_QUORUM", "electing a leader");
  }
  assert.deepEqual([(await run("watch app", [], { deployProgress })).status, asked], [0, [undefined, 7]]);
});

test("Ctrl-C says how to follow or cancel the deploy, and doesn't cancel it", async () => {
  async function* deployProgress(_: string, __: number | undefined, signal: AbortSignal) {
    yield progress({ State: "running", ...halfway });
    process.emit("SIGINT");
    await once(signal, "abort");
  }
  const { status, stderr, calls } = await run("deploy -c - app", [], { deployProgress });
  assert.deepEqual([status, calls.some(([name]) => name === "cancelDeploy")], [130, false]);
  assert.match(stderr, /continues in the background.*weft stack watch app.*weft stack cancel app\n$/);
});

test("a rollback passes its goal on, and says when there is nothing to do", async () => {
  const { stdout, calls } = await run("rollback --to 3 app", [progress({ RollbackTo: 3 })]);
  assert.deepEqual(calls[0], ["rollbackStack", "app", { To: 3, Author: "ci" }]);
  assert.match(stdout, /^Nothing to roll back.*\nDeploy 7 \(rollback to 3\) succeeded\n$/);
  const dry = await run("rollback --dry-run app", [], { rollbackStack: async () => plan });
  assert.match(dry.stdout, /^service web would be updated in place \(Env\)\nData is not rolled back.*\n$/);
});

test("cancel says what was left undone", async () => {
  const cancelDeploy = async () => ({ ...sampleDeploy, State: "canceled" as const, ...halfway });
  const { stdout } = await run("cancel app", [], { cancelDeploy });
  assert.equal(
    stdout,
    "deploy 7 was canceled before it changed web. Updates and jobs that have begun continue\n",
  );
});

test("history and ls show who deployed which commit, and what is live", async () => {
  const failed = {
    ...sampleDeploy,
    Number: 8,
    State: "failed" as const,
    Message: "exited",
    IsRollbackTarget: false,
    ...halfway,
  };
  const rows = async (command: string) => {
    const stacks = () => [{ Name: "app", Services: 2, Live: sampleDeploy, Latest: failed }];
    const { stdout } = await run(command, [], { stacks, stackHistory: () => [failed, sampleDeploy] });
    return stdout
      .trim()
      .split("\n")
      .slice(1)
      .map((row) => row.replace(/ {2,}/g, "|"));
  };
  assert.deepEqual(await rows("history app"), [
    "8|3 hours ago|me@laptop|01234567-dirty|failed|no|migrate updated|exited",
    "7|3 hours ago|me@laptop|01234567-dirty|succeeded|yes|web (Env, Image)",
  ]);
  assert.deepEqual(await rows("ls"), ["app|2|7|01234567-dirty|3 hours ago|deploy 8 failed"]);
});
