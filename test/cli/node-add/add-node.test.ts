// Tests `weft node add` against a mocked host. test/packaging/laptop.full.test.ts runs the real scripts.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import net from "node:net";
import path from "node:path";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import type { Finding, Node } from "../../../src/api/index.ts";
import { editContexts, readContexts } from "../../../src/cli/contexts/context-file.ts";
import { RootShell } from "../../../src/cli/node-add/root-shell.ts";
import { runCli } from "../../../src/cli/program.ts";
import { WeftError, weftVersion } from "../../../src/core/index.ts";
import { type AllOperations, fakeService, sampleNode, sampleToken } from "../../api/fake-service.ts";
import { withDir, withServer } from "../../api/http-fixture.ts";
import { weft } from "../cli-fixture.ts";
import { withFakeSsh } from "../ssh/fake-ssh.ts";

interface Fixture {
  readonly run?: typeof runCli;
  readonly env?: Readonly<Record<string, string>>;
  /** Overrides for what weft detects on the host. The defaults describe a fresh Debian install. */
  readonly found?: Readonly<Record<string, string>>;
  /** What install.sh prints, or the error that it fails with. */
  readonly installer?: string | Error;
  readonly daemon?: Partial<AllOperations>;
  readonly manager?: Partial<AllOperations>;
}

const Wireguard = { PublicKey: "", Endpoint: "", Relay: true, Path: "" };

/** Runs `weft node add east OPTIONS`. */
async function add(t: TestContext, options: string, fixture: Fixture = {}) {
  const found = { architecture: "amd64", formats: "deb tar.gz", spare_mb: "9000", ...fixture.found };
  const scripts = new Map<string, string>();
  const respond = async (what: string, script: string) => {
    scripts.set(what, script.replace(/^printf .* \| sh -s -- /s, "")); // keeps only the options of install.sh
    if (what === "set up weft")
      return Object.entries(found)
        .map((pair) => pair.join("="))
        .join("\n");
    if (what !== "install weft") return "";
    if (fixture.installer instanceof Error) throw fixture.installer;
    return fixture.installer ?? "";
  };
  const { service, calls } = fakeService(fixture.daemon);
  let outcome: Awaited<ReturnType<typeof weft>> | undefined;
  await withServer(service, ({ socketPath }) =>
    withFakeSsh('[ "$1" = -G ] && echo hostname 203.0.113.7; exit', async ({ env, dir }) => {
      t.mock.method(RootShell.prototype, "login", async () => {});
      t.mock.method(RootShell.prototype, "run", respond);
      t.mock.method(RootShell.prototype, "temporaryDir", async () => "/staging");
      // The stream opens its file asynchronously, so read it before the directory is removed.
      t.mock.method(RootShell.prototype, "upload", async (content: AsyncIterable<Buffer>) =>
        respond("upload", await text(content)),
      );
      t.mock.method(RootShell.prototype, "connectToDaemon", () => ({
        connect: async () => net.connect(socketPath),
      }));
      const args = options
        .split(" ")
        .filter(Boolean)
        .map((arg) => {
          if (!arg.startsWith("weft")) return arg;
          writeFileSync(path.join(dir, arg), "");
          return `--package=${path.join(dir, arg)}`;
        });
      outcome = await weft(["node", "add", "east", ...args], {
        env: { ...env, ...fixture.env },
        run: fixture.run,
        service: { nodes: async () => [{ ...sampleNode, Wireguard }], ...fixture.manager },
      });
      t.mock.restoreAll();
    }),
  );
  const changes = calls.filter(([name]) => name === "init" || name === "join");
  return { ...(outcome ?? assert.fail()), scripts, changes };
}

const deb = "weft_2.0.0_amd64.deb";
const installed = (version: string) => ({ version, formats: "deb" });
const member = (NodeId: string, NodeRole = "manager") => ({
  ...installed("2.0.0"),
  info: JSON.stringify({ NodeId, NodeRole }),
});
const daemonOf = (NodeId: string) => ({
  info: () => ({ ...fakeService().service.host.info(), NodeId, NodeRole: "manager" as const }),
});
const forbidden = () => Promise.reject(new WeftError("DAEMON_FORBIDDEN", "no"));
const noCluster = () => Promise.reject(new WeftError("NOT_IN_CLUSTER", "no"));

test("installs weft on a new host and joins the host to the cluster", async (t) => {
  const { stdout, stderr, scripts, changes, calls } = await add(t, `${deb} --advertise-addr eth1`);
  assert.deepEqual(calls.find(([name]) => name === "joinToken")?.slice(1), [
    "worker",
    { rotate: false, ttl: 300 },
  ]);
  assert.equal(scripts.get("install weft"), `--provision --from /staging/${deb}`);
  assert.match(stderr, /^east: inspecting.*copying.*installing weft.*joining/s);
  assert.match(stdout, /^east is node \w+ \(\w+\), a manager at 192\.0\.2\.1\.\n$/);
  assert.deepEqual(changes, [
    ["join", { Token: sampleToken, Manager: "192.0.2.1:2377", AdvertiseAddr: "eth1" }],
  ]);
  assert.ok(![...scripts.values(), stdout, stderr].join().includes(sampleToken));
});

test("node add --init switches to a context for the new cluster, unless the context is overridden", (t) =>
  withDir(async (HOME) => {
    const env = { HOME, WEFT_HOST: "" };
    const init = async (fixture: Fixture) => (await add(t, `${deb} --init`, fixture)).stdout;
    await init({ env: { ...env, WEFT_CONTEXT: "default" } });
    assert.deepEqual(readContexts(env).Contexts, []);

    assert.match(await init({ env }), /^Current context is now "east"\. .* weft context use default$/m);
    assert.doesNotMatch(await init({ env }), /context/);
    assert.match(await init({ env, found: { sudo_user: "admin" } }), /now "east-2"/);
    await init({ env });
    assert.deepEqual(readContexts(env), {
      Current: "east",
      Contexts: [
        { Name: "east", Host: "ssh://east", Description: "" },
        { Name: "east-2", Host: "ssh://east?sudo", Description: "" },
      ],
    });
  }));

test("node add --init makes the context forget the cluster that its host managed before", (t) =>
  withDir(async (HOME) => {
    const env = { HOME, WEFT_HOST: "" };
    const east = { Name: "east", Host: "ssh://east", Description: "" };
    const Cluster = { Id: "old", Managers: { id: east.Host } };
    editContexts(env, () => ({ Current: "default", Contexts: [{ ...east, Cluster }] }));
    await add(t, `${deb} --init`, { env });
    assert.deepEqual(readContexts(env).Contexts, [east]);
  }));

test("remembers the address of a host that reports a manager's ID only if it has the manager token", (t) =>
  withDir(async (HOME) => {
    const env = { HOME };
    const addWithToken = async (Token: string) => {
      // The manager's socket doesn't exist yet, so point the context at it when the CLI starts.
      const run: typeof runCli = (argv, environment) => {
        const prod = { Name: "prod", Host: String(environment.env.WEFT_HOST), Description: "" };
        editContexts(env, () => ({ Current: "prod", Contexts: [prod] }));
        return runCli(["--context", "prod", ...argv], environment);
      };
      const daemon = { ...daemonOf(sampleNode.Id), joinToken: async () => ({ Token, Manager: "" }) };
      const { stderr } = await add(t, deb, { env, run, daemon, found: member(sampleNode.Id) });
      return [readContexts(env).Contexts[0].Addresses, stderr.includes("its SSH address was not saved")];
    };
    assert.deepEqual(await addWithToken(sampleToken), [{ [sampleNode.Id]: "ssh://east" }, false]);
    assert.deepEqual(await addWithToken("another"), [undefined, true]);
  }));

test("node add --init advertises the host's SSH address unless it has --wireguard=false", async (t) => {
  const advertised = async (options: string) => {
    const { changes, scripts } = await add(t, `${deb} --init ${options}`);
    const isOff = options === "--wireguard=false";
    assert.match(scripts.get("install weft") ?? "", isOff ? /--manager --wireguard=false$/ : /--manager$/);
    assert.equal(Object(changes[0]?.[1]).Wireguard, options === "" ? undefined : !isOff);
    return Object(changes[0]?.[1]).AdvertiseAddr;
  };
  assert.equal(await advertised(""), "203.0.113.7");
  assert.equal(await advertised("--wireguard=false"), undefined);
  assert.equal(await advertised("--wireguard"), "203.0.113.7");
  assert.equal(await advertised("--wireguard --advertise-addr eth1"), "eth1");
});

for (const [options, version, isCopied, flags] of [
  [deb, "1.9.0", true, ` --from /staging/${deb}`],
  [deb, "2.0.0", false, ""],
  [deb, "3.0.0", false, ""],
  ["weft.deb", "3.0.0", true, " --from /staging/weft.deb"],
  [`${deb} --reinstall`, "3.0.0", true, ` --from /staging/${deb} --reinstall`],
  ["--package https://example.org/v2", "1.9.0", false, " --from https://example.org/v2"],
  [
    "--package http://example.org/v2 --allow-http",
    "1.9.0",
    false,
    " --from http://example.org/v2 --allow-http",
  ],
  ["", weftVersion, false, ""],
] as const)
  test(`node add with ${options || "no package"} ${isCopied ? "uploads" : "uploads nothing"} to a host with ${version}`, async (t) => {
    const { status, stderr, scripts } = await add(t, options, { found: installed(version) });
    assert.deepEqual(
      [status, scripts.has("upload"), scripts.get("install weft")],
      [0, isCopied, `--provision${flags}`],
    );
    assert.equal(stderr.includes("is already installed"), flags === "");
  });

const problem: Finding = {
  Code: "cgroups",
  Reason: "cgroups/test",
  Args: {},
  Subject: "",
  Check: "cgroups",
  Level: "problem",
  Found: "read-only",
  Advice: "mount them",
};

for (const [options, fixture, message] of [
  ["--wireguard", {}, /--wireguard requires --init/],
  ["--wireguard=false", {}, /--wireguard requires --init/],
  [deb, { manager: { nodes: noCluster } }, /no cluster to join\. Use --init/],
  [deb, { manager: { nodes: forbidden } }, /To create a new cluster instead, use --init/],
  [deb, { found: { ...member("other"), ...installed("1.0.0") } }, /belongs to another cluster/],
  [deb, { found: installed("2.0.0"), daemon: daemonOf("other") }, /belongs to another cluster/],
  ["--init", { found: member("x", "worker") }, /is already a worker/],
  [
    "",
    { found: installed("0.0.1") },
    /cannot copy weft to east because .*\. Use --package with a \.deb package for amd64/,
  ],
  ["--package http://example.org/v2", {}, /refusing to download \S+ over plain HTTP/],
  [deb, { found: { architecture: "arm64" } }, /cannot install \S+amd64.deb on east\. .* for arm64/],
  [deb, { found: { formats: "rpm tar.gz" } }, /with a \.rpm or \.tar\.gz package/],
  [deb, { found: { spare_mb: "-1" } }, /not enough disk space on east/],
] as const satisfies readonly (readonly [string, Fixture, RegExp])[])
  test(`doesn't install weft or join the cluster after the error: ${message.source}`, async (t) => {
    const { status, stderr, scripts, changes } = await add(t, options, fixture);
    assert.match(stderr, message);
    assert.deepEqual([status > 0, scripts.has("upload"), changes], [true, false, []]);
  });

test("doesn't join the cluster if the installer fails", async (t) => {
  const { status, changes } = await add(t, deb, { installer: new WeftError("HOST_SETUP", "no") });
  assert.deepEqual([status, changes], [1, []]);
});

test("passes --ignore-problems to the installer, and prints its warnings and doctor's", async (t) => {
  const { status, stderr, scripts } = await add(t, `${deb} --ignore-problems`, {
    installer: "Cannot install skopeo",
    daemon: { doctor: async () => [problem] },
  });
  assert.equal(status, 0);
  assert.match(scripts.get("install weft") ?? "", /--ignore-problems$/);
  assert.match(stderr, /^weft: warning: east: Cannot install skopeo/m);
  assert.match(stderr, /^weft: warning: east: cgroups: read-only/m);
});

test("does not reconfigure a host that is already in the cluster", async (t) => {
  const { Id } = sampleNode;
  const fixture = {
    found: member(Id),
    daemon: daemonOf(Id),
    manager: { node: async () => ({ ...sampleNode, Role: "worker" as const }) },
  };
  for (const [options, expected, message] of [
    ["", 0, /daemon …\n$/],
    ["--init", 0, /daemon …\n$/],
    ["--advertise-addr eth1", 0, /its addresses were not changed\. .* --advertise-addr eth1/],
  ] as const) {
    const { status, stderr, changes, calls } = await add(t, options, fixture);
    assert.deepEqual([status, changes, calls.filter(([name]) => name === "updateNode")], [expected, [], []]);
    assert.match(stderr, message);
  }
});

test("node add --manager installs etcd on an existing worker and promotes it", async (t) => {
  const { Id } = sampleNode;
  let node: Node = { ...sampleNode, Role: "worker" };
  const { status, stdout, scripts, changes } = await add(t, "--manager", {
    found: member(Id, "worker"),
    daemon: daemonOf(Id),
    manager: {
      node: async () => node,
      updateNode: async (id, { Role = node.Role }) => {
        if (id === Id) node = { ...node, Role };
      },
    },
  });
  assert.deepEqual([status, changes, scripts.get("install weft")], [0, [], "--provision --manager"]);
  assert.match(stdout, /, a manager at /);
});

test("advertises a new manager's SSH address in a WireGuard cluster", async (t) => {
  const inspect = async () => ({
    ...(await fakeService().service.cluster.inspect()),
    WireguardSubnet: "198.19.0.0/16",
  });
  const manager = { inspect };
  const advertised = async (options: string) =>
    Object((await add(t, options, { manager })).changes[0]?.[1]).AdvertiseAddr;
  assert.deepEqual([await advertised(deb), await advertised(`${deb} --manager`)], [undefined, "203.0.113.7"]);
});

test("doesn't require WireGuard on a host that joins a cluster without it", async (t) => {
  const { scripts } = await add(t, deb, { manager: { nodes: async () => [sampleNode] } });
  assert.match(scripts.get("install weft") ?? "", / --wireguard=false$/);
});

test("retries while the manager has no quorum", async (t) => {
  let attempts = 0;
  const node = async () =>
    attempts++ === 0 ? Promise.reject(new WeftError("NO_QUORUM", "not yet")) : sampleNode;
  assert.equal((await add(t, deb, { manager: { node } })).status, 0);
});

test("rejects --init --wireguard if the existing cluster doesn't use WireGuard", async (t) => {
  const { status, stderr } = await add(t, "--init --wireguard", {
    found: member("x"),
    daemon: daemonOf("x"),
  });
  assert.equal(status, 1);
  assert.match(stderr, /already has a cluster without WireGuard.* weft cluster update --wireguard`/);
});

test("doesn't join a reinstalled host until its previous node is removed", async (t) => {
  const found = { hostname: sampleNode.Hostname };
  const manager = { nodes: async () => [{ ...sampleNode, Status: "down" as const }] };
  const { status, stderr, changes } = await add(t, deb, { found, manager });
  assert.deepEqual([status, changes], [1, []]);
  assert.match(stderr, /run `weft node demote (\w{12}) && weft node rm \1` and try again/);

  const sameNode = await add(t, deb, { found, manager, daemon: daemonOf(sampleNode.Id) });
  const sameNameAsReadyNode = await add(t, deb, { found });
  assert.deepEqual([sameNode.status, sameNameAsReadyNode.status], [0, 0]);
});
