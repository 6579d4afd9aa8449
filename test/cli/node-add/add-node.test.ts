// Tests `weft node add` against a mocked host. test/packaging/laptop.full.test.ts runs the real scripts.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import net from "node:net";
import path from "node:path";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import type { Finding } from "../../../src/api/index.ts";
import { RootShell } from "../../../src/cli/node-add/root-shell.ts";
import { WeftError, weftVersion } from "../../../src/core/index.ts";
import { type AllOperations, fakeService, sampleNode, sampleToken } from "../../api/fake-service.ts";
import { withServer } from "../../api/http-fixture.ts";
import { weft } from "../cli-fixture.ts";
import { withFakeSsh } from "../ssh/fake-ssh.ts";

interface Fixture {
  /** Overrides for what weft detects on the host. The defaults describe a fresh Debian install. */
  readonly found?: Readonly<Record<string, string>>;
  /** Canned output for the setup scripts, keyed by step name, such as "check for systemd". */
  readonly answers?: Readonly<Record<string, string>>;
  readonly finding?: Finding;
  readonly daemon?: Partial<AllOperations>;
  readonly manager?: Partial<AllOperations>;
}

const ok: Finding = {
  Code: "cgroups",
  Reason: "cgroups/test",
  Args: {},
  Subject: "",
  Check: "cgroups",
  Level: "ok",
  Found: "writable",
  Advice: "",
};

/** Runs `weft node add east OPTIONS`. Every package reports version 2.0.0. */
async function add(t: TestContext, options: string, fixture: Fixture = {}) {
  const found = { machine: "x86_64", free: "9000000", apt: "/usr/bin/apt-get", ...fixture.found };
  const scripts = new Map<string, string>();
  const answer = async (what: string, script: string) => {
    scripts.set(what, script);
    if (what.startsWith("run ")) return `weft version 2.0.0\n${JSON.stringify([fixture.finding ?? ok])}`;
    if (what === "inspect the system")
      return Object.entries(found)
        .map((pair) => pair.join("="))
        .join("\n");
    return { "check for systemd": "yes", ...fixture.answers }[what] ?? "";
  };
  const { service, calls } = fakeService(fixture.daemon);
  let outcome: Awaited<ReturnType<typeof weft>> | undefined;
  await withServer(service, ({ socketPath }) =>
    withFakeSsh('[ "$1" = -G ] && echo hostname 203.0.113.7; exit', async ({ env, dir }) => {
      t.mock.method(RootShell.prototype, "login", async () => {});
      t.mock.method(RootShell.prototype, "run", answer);
      t.mock.method(RootShell.prototype, "temporaryDir", async () => "/staging");
      // The stream opens its file asynchronously, so read it before the directory is removed.
      t.mock.method(RootShell.prototype, "upload", async (content: AsyncIterable<Buffer>) =>
        answer("upload", await text(content)),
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
      outcome = await weft(["node", "add", "east", ...args], { env, service: fixture.manager ?? {} });
      t.mock.restoreAll();
    }),
  );
  const changes = calls.filter(([name]) => name === "init" || name === "join");
  return { ...(outcome ?? assert.fail()), scripts, changes };
}

const deb = "weft_2.0.0_amd64.deb";
const installed = (version: string) => ({ version: `weft version ${version}`, deb: "installed" });
const member = (NodeId: string, NodeRole = "manager") => ({
  ...installed("2.0.0"),
  unit: "active",
  info: JSON.stringify({ NodeId, NodeRole }),
});
const daemonOf = (NodeId: string) => ({
  info: () => ({ ...fakeService().service.host.info(), NodeId, NodeRole: "manager" as const }),
});
const noCluster = () => Promise.reject(new WeftError("NOT_IN_CLUSTER", "no"));

test("installs weft on a new host and joins the host to the cluster", async (t) => {
  const { stdout, stderr, scripts, changes, calls } = await add(t, `${deb} --advertise-addr eth1`);
  assert.deepEqual(calls.find(([name]) => name === "joinToken")?.slice(1), [
    "worker",
    { rotate: false, ttl: 300 },
  ]);
  assert.match(scripts.get("install weft") ?? "", /^umask 077; exec 9>.*\n *flock/);
  assert.match(stderr, /^east: inspecting.*copying.*checking.*installing weft 2\.0\.0.*starting.*joining/s);
  assert.match(stdout, /^east is node \w+ \(\w+\), a manager at 192\.0\.2\.1\.\n$/);
  assert.deepEqual(changes, [
    ["join", { Token: sampleToken, Manager: "192.0.2.1:2377", AdvertiseAddr: "eth1" }],
  ]);
  assert.ok(![...scripts.values(), stdout, stderr].join().includes(sampleToken));
  assert.doesNotMatch(scripts.get("check dependencies") ?? "", /etcd/);
});

test("node add --init advertises the host's SSH address only with --wireguard", async (t) => {
  const advertised = async (options: string) => {
    const { changes, scripts } = await add(t, `${deb} --init ${options}`, {
      answers: { "check dependencies": "etcd-server" },
    });
    assert.match(scripts.get("install etcd-server") ?? "", /disable --now etcd/);
    assert.equal(Object(changes[0]?.[1]).Wireguard, options === "" ? undefined : true);
    return Object(changes[0]?.[1]).AdvertiseAddr;
  };
  assert.equal(await advertised(""), undefined);
  assert.equal(await advertised("--wireguard"), "203.0.113.7");
  assert.equal(await advertised("--wireguard --advertise-addr eth1"), "eth1");
});

for (const [options, found, isCopied, isInstalled] of [
  [deb, installed("1.9.0"), true, true],
  [deb, installed("2.0.0"), false, false],
  [deb, { ...installed("2.0.0"), deb: "unpacked" }, true, true],
  [deb, installed("3.0.0"), false, false],
  ["weft.deb", installed("3.0.0"), true, false],
  [`${deb} --reinstall`, installed("3.0.0"), true, true],
  ["", installed(weftVersion), false, false],
] as const)
  test(`node add with ${options || "no package"} ${isInstalled ? "replaces" : "keeps"} installed version ${found.version} (deb: ${found.deb})`, async (t) => {
    const { status, stderr, scripts } = await add(t, options, { found });
    assert.deepEqual(
      [status, scripts.has("upload"), scripts.has("install weft")],
      [0, isCopied, isInstalled],
    );
    assert.equal(stderr.includes("is already installed"), !isInstalled);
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
  [deb, { manager: { nodes: noCluster } }, /no cluster to join\. Use --init/],
  [deb, { answers: { "check for systemd": "" } }, /is not running Linux with systemd/],
  [deb, { found: { program: "/opt/weft" } }, /not installed from a package \(\/opt\/weft\)/],
  [deb, { found: { info: "{}", unit: "inactive" } }, /a weft daemon that is not managed by systemd/],
  [deb, { found: { ...member("other"), ...installed("1.0.0") } }, /belongs to another cluster/],
  [deb, { found: installed("2.0.0"), daemon: daemonOf("other") }, /belongs to another cluster/],
  ["--init", { found: member("x", "worker") }, /is already a worker/],
  [
    "",
    { found: installed("0.0.1") },
    /cannot copy weft to east because .*\. Use --package weft_VERSION_amd64.deb/,
  ],
  [deb, { found: { machine: "aarch64" } }, /is built for amd64, but east is arm64/],
  [
    deb,
    { found: { apt: "" } },
    /apt is not available on east\. Use --package weft-VERSION-linux-amd64.tar.xz/,
  ],
  ["weft.tar.xz", { found: installed("1.0.0") }, /can only be replaced by another \.deb/],
  [deb, { found: { free: "300000" } }, /not enough disk space on east/],
  [
    deb,
    { finding: problem },
    /installation aborted because weft doctor found problems on east: cgroups: read-only \(mount them\)/,
  ],
] as const satisfies readonly (readonly [string, Fixture, RegExp])[])
  test(`doesn't install weft or join the cluster after the error: ${message.source}`, async (t) => {
    const { status, stderr, scripts, changes } = await add(t, options, fixture);
    assert.match(stderr, message);
    assert.deepEqual([status > 0, scripts.has("install weft"), changes], [true, false, []]);
  });

test("--ignore-problems installs weft despite failed preflight checks", async (t) => {
  const { status, stderr } = await add(t, `${deb} --ignore-problems`, {
    finding: problem,
    daemon: { doctor: async () => [problem] },
  });
  assert.equal(status, 0);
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
    ["--manager", 1, /run weft node promote/],
  ] as const) {
    const { status, stderr, changes, calls } = await add(t, options, fixture);
    assert.deepEqual([status, changes, calls.filter(([name]) => name === "updateNode")], [expected, [], []]);
    assert.match(stderr, message);
  }
});

test("advertises a new manager's SSH address in a WireGuard cluster", async (t) => {
  const Wireguard = { PublicKey: "", Endpoint: "", Relay: true, Path: "" };
  const inspect = async () => ({
    ...(await fakeService().service.cluster.inspect()),
    WireguardSubnet: "198.19.0.0/16",
  });
  const manager = { nodes: async () => [{ ...sampleNode, Wireguard }], inspect };
  const finding = {
    ...ok,
    Code: "kernel-feature",
    Reason: "kernel-feature/test",
    Args: {},
    Subject: "WireGuard",
    Check: "kernel: WireGuard",
    Level: "note",
  } as const;
  for (const [options, fixture, isInstalled] of [
    [deb, { finding, manager }, false],
    [`${deb} --init --wireguard`, { finding }, false],
    [deb, { finding }, true],
  ] as const)
    assert.equal((await add(t, options, fixture)).scripts.has("install weft"), isInstalled);
  const advertised = async (options: string) =>
    Object((await add(t, options, { manager })).changes[0]?.[1]).AdvertiseAddr;
  assert.deepEqual([await advertised(deb), await advertised(`${deb} --manager`)], [undefined, "203.0.113.7"]);
});

test("extracts archives as root, ignoring the stored file ownership", async (t) => {
  assert.match((await add(t, "weft.tar.xz")).scripts.get("unpack weft.tar.xz") ?? "", /tar --no-same-owner/);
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
  assert.match(stderr, /cannot enable WireGuard for the existing cluster/);
});
