import assert from "node:assert/strict";
import { test } from "node:test";
import { WeftError } from "../../src/core/index.ts";
import { sampleWebService } from "../api/fake-service.ts";
import { weft } from "./cli-fixture.ts";

const Labels = { "weft.stack": "app" };
const terminal = { stdin: true, stdout: true };

function volume(Name: string, fields = {}) {
  return { Name, Labels, Engine: "weft", Status: "present", UsedBy: [], BoundTo: [], ...fields };
}

function service(Name: string, stack: string, mount: object) {
  const { Spec } = sampleWebService;
  const Command = { ...Spec.Container.Command, Mounts: [{ Type: "volume", Target: "/data", ...mount }] };
  const Container = { ...Spec.Container, Command };
  return { ...sampleWebService, Spec: { ...Spec, Name, Labels: { "weft.stack": stack }, Container } };
}

const db = service("app_db", "app", { Source: "app_data", Volume: { Labels } });
const data = volume("app_data", { UsedBy: ["app_db.1.0123456789ab"], BoundTo: ["app_db.1"] });
const twoCopies = [
  { Node: "a", Items: [data] },
  { Node: "b", Items: [volume("app_data")] },
];

/** Runs `weft stack …`, and returns its result and the changes that it made. */
async function stack(line: string, { lists = twoCopies, services = [db], overrides = {}, ...options } = {}) {
  const changes: string[] = [];
  const result = await weft(["stack", ...line.split(" ")], {
    ...options,
    service: {
      services: () =>
        services.filter(({ Spec }) => changes.length === 0 || Spec.Labels["weft.stack"] !== "app"),
      clusterVolumes: async () => lists,
      async removeStack(name) {
        changes.push(name);
        return [{ Kind: "service", Name: "app_db", Action: "removed" }];
      },
      async removeNodeVolume(name, { Node, Release }) {
        assert.ok(Release);
        changes.push(`${name} ${Node}`);
      },
      ...overrides,
    },
  });
  return { ...result, changes };
}

test("stack rm lists the volumes that it keeps", async () => {
  const { status, stdout, changes } = await stack("rm app");
  assert.deepEqual([status, changes], [0, ["app"]]);
  assert.match(stdout, /app_data kept on a\nvolume app_data kept on b\n.*weft stack rm --volumes app\n$/);
});

test("stack rm --volumes deletes every copy after a confirmation", async () => {
  const { status, stdout, changes } = await stack("rm --volumes app", { terminal, input: "y\n" });
  assert.deepEqual([status, changes], [0, ["app", "app_data a", "app_data b"]]);
  assert.match(stdout, /app_data on a\n {2}app_data on b\nAre you sure.*app_data removed from b\n$/s);
});

test("stack rm --volumes changes nothing without a confirmation", async () => {
  const declined = await stack("rm -v app", { terminal, input: "\n" });
  assert.deepEqual([declined.status, declined.changes], [1, []]);
  const piped = await stack("down -v app", { input: "y\n" });
  assert.deepEqual(piped.changes, []);
  assert.match(piped.stderr, /without a terminal.*--force/);
});

test("stack rm --volumes keeps what the stack doesn't own or doesn't use alone", async () => {
  const lists = [
    {
      Node: "a",
      Items: [
        data,
        volume("app_unlabeled", { Labels: {} }),
        volume("other_data", { Labels: { "weft.stack": "other" } }),
        volume("external"),
        volume("shared"),
        volume("slot-1", { BoundTo: ["slots.1"] }),
        volume("opened"),
        volume("twin"),
        volume("twin", { Labels: {}, Engine: "docker" }),
      ],
    },
    { Node: "b", Items: [volume("opened", { UsedBy: ["app_shell"] })] },
  ];
  const services = [
    db,
    service("app_web", "app", { Source: "external" }),
    service("other_web", "other", { Source: "shared" }),
    service("slots", "", { Source: "slot-{{.Task.Slot}}" }),
  ];
  const { status, stdout, changes } = await stack("down -vf app", { lists, services });
  assert.deepEqual([status, changes], [0, ["app", "app_data a"]]);
  assert.deepEqual(stdout.match(/\S+ kept.*/g), [
    "external kept on a: it is external",
    "shared kept on a: service other_web uses it",
    "slot-1 kept on a: service slots uses it",
    "opened kept on a: container app_shell uses it",
    "twin kept on a: docker has an unrelated volume with the same name",
    "opened kept on b: container app_shell uses it",
  ]);
});

const failing = (code) => () => Promise.reject(new WeftError(code, "it failed"));

test("stack rm --volumes deletes the volumes of a stack that was already removed", async () => {
  const gone = { services: [], overrides: { removeStack: failing("STACK_NOT_FOUND") } };
  const { status, changes } = await stack("rm -vf app", gone);
  assert.deepEqual([status, changes], [0, ["app_data a", "app_data b"]]);
  assert.equal((await stack("rm -vf typo", gone)).status, 1);
});

test("stack rm --volumes deletes no volume if the stack can't be removed", async () => {
  const overrides = { removeStack: failing("POLICY_REJECTED") };
  const { status, changes } = await stack("rm -vf app", { overrides });
  assert.deepEqual([status, changes], [1, []]);
});

test("stack rm --volumes fails and names the node if a copy may remain", async () => {
  const overrides = { removeNodeVolume: failing("VOLUME_IN_USE") };
  const refused = await stack("rm -vf app", { overrides });
  assert.equal(refused.status, 1);
  assert.match(refused.stderr, /cannot delete volume app_data on a: it failed\n.*app_data on b/);

  const lists = [twoCopies[0], { Node: "b", Items: [], Failure: "it is down" }];
  const { status, stderr, changes } = await stack("rm -vf app", { lists });
  assert.deepEqual([status, changes], [1, ["app", "app_data a"]]);
  assert.match(stderr, /node b: it is down/);
  assert.equal((await stack("rm app", { lists })).status, 0);
});
