import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readdirSync, readFileSync, statSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { WeftError } from "../../src/core/index.ts";
import { sampleNetwork, sampleToken, toAsync } from "../api/fake-service.ts";
import { withDir } from "../api/http-fixture.ts";
import { weft, weftAt } from "./cli-fixture.ts";

const notFound = new WeftError("NETWORK_NOT_FOUND", "network db not found");
const fail = async () => {
  throw notFound;
};

test("prints a daemon error on one line and exits 1", async () => {
  const { status, stdout, stderr } = await weft(["network", "create", "web"], {
    service: { createNetwork: fail },
  });
  assert.deepEqual(
    { status, stdout, stderr },
    { status: 1, stdout: "", stderr: "weft: network db not found\n" },
  );
});

test("collapses a multi-line error message into one line", async () => {
  const createNetwork = async () => {
    throw new WeftError("KERNEL", "one\n  two\n");
  };
  const { stderr } = await weft(["network", "create", "web"], { service: { createNetwork } });
  assert.equal(stderr, "weft: one; two\n");
});

test("run exits 125 on a daemon error", async () => {
  const { status } = await weft(["run", "-d", "--rootfs", "/", "true"], {
    service: { createContainer: fail },
  });
  assert.equal(status, 125);
});

for (const [code, expected] of [
  ["COMMAND_NOT_FOUND", 127],
  ["COMMAND_NOT_EXECUTABLE", 126],
  ["LAUNCH", 125],
] as const) {
  test(`run -d exits ${expected} on ${code}`, async () => {
    const createContainer = async () => {
      throw new WeftError(code, "it does not start");
    };
    const { status, stderr } = await weft(["run", "-d", "--rootfs", "/", "/bin/true"], {
      service: { createContainer },
    });
    assert.deepEqual([status, stderr], [expected, "weft: it does not start\n"]);
  });
}

test("suggests weft up when the daemon isn't running", async () => {
  const message =
    "weft: cannot reach the daemon at /not/there. If it is not running, start it with `weft up`\n";
  assert.deepEqual(await weftAt("/not/there", ["network", "ls"]), { status: 1, stdout: "", stderr: message });
  assert.deepEqual(await weftAt("/not/there", ["run", "-d", "--rootfs", "/", "true"]), {
    status: 125,
    stdout: "",
    stderr: message,
  });
});

test("prefers --host over WEFT_HOST", async () => {
  for (const host of ["/elsewhere", "unix:///elsewhere"]) {
    for (const [argv, env] of [
      [["-H", host], {}],
      [[], { WEFT_HOST: host }],
    ] as const) {
      const { stderr } = await weftAt("/not/there", [...argv, "network", "ls"], { env });
      assert.match(stderr, /daemon at \/elsewhere\. /);
    }
  }
});

test("rejects a tcp:// daemon URL", async () => {
  const env = { WEFT_HOST: "tcp://10.0.0.1:2375" };
  const { status, stderr } = await weftAt("/not/there", ["network", "ls"], { env });
  assert.equal(status, 2);
  assert.equal(
    stderr,
    "weft: cannot connect to tcp://10.0.0.1:2375: the daemon only listens on a Unix socket, such as unix:///run/weft/weft.sock. For a remote host, use ssh://USER@HOST\n",
  );
  assert.equal((await weftAt("/not/there", ["__complete", "--", "network", "rm", ""], { env })).status, 0);
});

test("network rm removes the remaining networks after one removal fails", async () => {
  const removeNetwork = async (name: string) => {
    if (name === "db") throw notFound;
  };
  const outcome = await weft(["network", "rm", "a", "db", "b"], { service: { removeNetwork } });
  assert.deepEqual(
    [outcome.status, outcome.stdout, outcome.stderr],
    [1, "a\nb\n", "weft: network db not found\n"],
  );
});

test("network inspect still prints the other networks when one does not exist", async () => {
  const network = async (name: string) => {
    if (name === "db") throw notFound;
    return sampleNetwork;
  };
  const argv = ["network", "inspect", "--format", "json", "db", "web"];
  const { status, stdout, stderr } = await weft(argv, { service: { network } });
  assert.deepEqual(JSON.parse(stdout), [sampleNetwork]);
  assert.deepEqual([status, stderr], [1, "weft: network db not found\n"]);
});

test("lists the valid fields when --format uses an unknown one", async () => {
  const { status, stderr } = await weft(["network", "inspect", "--format", "{{.IPAM.Foo}}", "web"]);
  assert.equal(
    stderr,
    "weft: --format: unknown field .IPAM.Foo (available fields: Driver, Options, Config)\n",
  );
  assert.equal(status, 2);
});

test("prune asks for confirmation", async () => {
  for (const [input, status, requests] of [
    ["y\n", 0, 1],
    ["Yes\n", 0, 1],
    ["n\n", 1, 0],
    ["", 1, 0],
  ] as const) {
    const outcome = await weft(["network", "prune"], { input });
    assert.equal(outcome.status, status, input);
    assert.equal(outcome.calls.length, requests, input);
    assert.match(outcome.stdout, /^WARNING! .*\nAre you sure you want to continue\? \[y\/N\] /);
  }
});

test("cluster join --token - reads the token from stdin and doesn't print it", async () => {
  const argv = ["cluster", "join", "--token", "-", "192.0.2.1"];
  const { status, stdout, calls } = await weft(argv, { input: `${sampleToken}\n` });
  assert.deepEqual(
    [status, calls],
    [0, [["join", { Token: sampleToken, Manager: "192.0.2.1" }], ["inspect"]]],
  );
  assert.ok(!stdout.includes(sampleToken));
});

test("shell-quotes an IPv6 address in the printed join command", async () => {
  const joinToken = async () => ({ Token: "T", Manager: "[fd00::1]:2377" });
  const { stdout } = await weft(["cluster", "join-token", "worker"], { service: { joinToken } });
  assert.match(stdout, / weft cluster join --token T '\[fd00::1\]:2377'\n$/);
});

test("a dry run with weft plan reports the same error as the real command", async () => {
  const plan = async () => ({
    Status: 404,
    Response: { message: "network db not found", code: "X" },
    Steps: [],
  });
  const { status, stdout, stderr } = await weft(["plan", "network", "rm", "db"], { service: { plan } });
  assert.deepEqual([status, stdout, stderr], [1, "", "weft: network db not found\n"]);
});

test("weft drift exits 1 only if the kernel's network state differs from the desired state", async () => {
  const clean = await weft(["drift"], { service: { drift: async () => [] } });
  assert.deepEqual([clean.status, clean.stdout], [0, ""]);
  const { status, stdout, stderr } = await weft(["drift"]);
  assert.equal(status, 1);
  assert.match(stdout, /^DRIFT +OBJECT +USED BY +DIFFERENCE\nmissing +link weft0 +network bridge\n$/);
  assert.equal(stderr, "");
});

test("weft drift summarizes a changed nftables table instead of printing the whole table", async () => {
  const table = { kind: "nft-table", definition: { chains: "x".repeat(20_000) } };
  const drift = async () => [
    { Drift: "missing" as const, Object: "nft-table host inet weft", UsedBy: [], Expected: table },
    {
      Drift: "changed" as const,
      Object: "nft-table host ip weft",
      UsedBy: ["sandbox web"],
      Expected: table,
      Found: { kind: "nft-table", definition: {} },
    },
    {
      Drift: "changed" as const,
      Object: "link host up0",
      UsedBy: ["network lan"],
      Expected: { kind: "link", mtu: 1500 },
      Found: { kind: "link", mtu: 1400, alias: "x" },
    },
    {
      Drift: "changed" as const,
      Object: "link host veth0",
      UsedBy: ["sandbox web"],
      Expected: { kind: "link", spec: { peer: "a" }, mtu: 1280, handedOver: true, movedPeer: {} },
      Found: { kind: "link", spec: { peer: "eth0" }, mtu: 1500 },
    },
    {
      Drift: "changed" as const,
      Object: "nft-slots host",
      UsedBy: ["service web"],
      Expected: { kind: "nft-slots", list: { elements: [1, 2] } },
      Found: { kind: "nft-slots", list: { elements: [1] } },
    },
  ];
  const { stdout } = await weft(["drift"], { service: { drift } });
  assert.deepEqual(
    stdout.split("\n").map((line) => line.replaceAll(/ {2,}/g, " | ")),
    [
      "DRIFT | OBJECT | USED BY | DIFFERENCE",
      "missing | nft-table host inet weft",
      "changed | nft-table host ip weft | sandbox web | definition differs",
      "changed | link host up0 | network lan | mtu is 1400, not 1500",
      "changed | link host veth0 | sandbox web | mtu is 1500, not 1280",
      "changed | nft-slots host | service web | load balancer backends differ",
      "",
    ],
  );
  const all = await weft(["drift", "--format", "json"], { service: { drift } });
  assert.ok(all.stdout.length > 40_000, "JSON output should include the full values");
});

test("drift --repair exits 1 if any repair fails", async () => {
  const repair = async () => ({ Repaired: ["link a"], Unrepaired: [{ Resource: "link b", Error: "EBUSY" }] });
  const { status, stdout, stderr } = await weft(["drift", "--repair"], { service: { repair } });
  assert.deepEqual([status, stdout, stderr], [1, "repaired link a\n", "weft: cannot repair link b: EBUSY\n"]);
});

test("doctor exits 1 if it finds a problem", async () => {
  const doctor = async () => [
    {
      Code: "kernel-feature" as const,
      Reason: "kernel-feature/test",
      Args: {},
      Subject: "vxlan",
      Check: "vxlan",
      Level: "problem" as const,
      Found: "no",
      Advice: "modprobe vxlan",
    },
  ];
  assert.equal((await weft(["doctor"], { service: { doctor } })).status, 1);
  assert.equal((await weft(["doctor"])).status, 0);
});

test("version prints the client version and exits 1 when the daemon is unreachable", async () => {
  const { status, stdout, stderr } = await weftAt("/not/there", [
    "version",
    "--format",
    "{{.Client.ApiVersion}}",
  ]);
  assert.deepEqual([status, stdout], [1, "1\n"]);
  assert.match(stderr, /^weft: cannot reach the daemon/);
});

test("logs prints container output unmodified", async () => {
  const time = "2026-11-21T16:07:06.123Z";
  const log = [
    `${time} stdout F a\u001b[1mb\n${time} stderr F bad\n${time} std`,
    "out P two\n",
    `${time} stdout F  parts\n`,
  ];
  const service = { logs: () => toAsync(log.map((text) => Buffer.from(text))) };
  const { stdout, stderr } = await weft(["logs", "db"], { service });
  assert.deepEqual([stdout, stderr], ["a\u001b[1mb\ntwo parts\n", "bad\n"]);
  const timed = await weft(["logs", "-t", "db"], { service });
  assert.equal(timed.stdout, `${time} a\u001b[1mb\n${time} two parts\n`);
});

test("wait prints 'unknown' when the exit code isn't known", async () => {
  const waitContainer = async (name: string) => ({ StatusCode: name === "a" ? 3 : null });
  const { status, stdout } = await weft(["wait", "a", "b"], { service: { waitContainer } });
  assert.deepEqual([status, stdout], [0, "3\nunknown\n"]);
});

test("writes a backup with mode 0600 and leaves no temporary file", () =>
  withDir(async (dir) => {
    const file = path.join(dir, "store.bak");
    assert.equal((await weft(["store", "backup", "--plaintext", file])).status, 0);
    assert.equal(readFileSync(file, "utf8"), "store");
    assert.equal(statSync(file).mode & 0o777, 0o600);
    assert.deepEqual(readdirSync(dir), ["store.bak"]);
  }));

test("a failed backup leaves no file", () =>
  withDir(async (dir) => {
    const file = path.join(dir, "store.bak");
    const backup = async function* () {
      yield Buffer.from("half");
      throw new WeftError("STORE", "the disk is gone");
    };
    const { status } = await weft(["store", "backup", "--plaintext", file], { service: { backup } });
    assert.equal(status, 1);
    assert.equal(existsSync(file), false);
    assert.deepEqual(readdirSync(dir), []);
  }));

test("foreground run and attach check for root before sending any request", async () => {
  const run = await weft(["run", "--rootfs", "/", "true"], { isRoot: false });
  assert.deepEqual(
    [run.status, run.stderr, run.calls],
    [125, "weft: weft run requires root to attach to the container. Use sudo or add --detach\n", []],
  );
  const attach = await weft(["attach", "--no-stdin", "db"], { isRoot: false });
  assert.deepEqual(
    [attach.status, attach.stderr, attach.calls],
    [1, "weft: weft attach requires root. To view output without root, use weft logs -f\n", []],
  );
  const detached = await weft(["run", "-d", "--rootfs", "/", "true"], { isRoot: false });
  assert.equal(detached.status, 0);
});

test("weft down doesn't kill an unrelated process when the daemon is in another PID namespace", async () => {
  const sleeping = spawn("sleep", ["1000"]);
  try {
    const info = {
      Name: "east",
      Pid: sleeping.pid ?? assert.fail(),
      RootDir: "/not/there",
      RunDir: "/not/there",
      Networks: 0,
      Containers: 0,
      ContainersRunning: 0,
      StartedAt: "2026-11-21T11:00:00Z",
      MemoryBytes: 1,
      StoreRevision: 1,
    };
    for (const purge of [[], ["--purge", "--force"]]) {
      const { status, stderr } = await weft(["down", ...purge], { service: { info: () => info } });
      assert.equal(status, 1);
      assert.match(
        stderr,
        /^weft: the daemon at .* is running in another container\. Run weft down in that container\n$/,
      );
    }
    assert.equal(sleeping.exitCode ?? sleeping.signalCode, null);
  } finally {
    sleeping.kill();
    await once(sleeping, "exit");
  }
});

test("a dry run of rm lists each step once when a container is named twice", async () => {
  const Steps = [{ Step: "signal", Object: "process 7", Value: { signal: "SIGKILL" } }] as const;
  const plan = async () => ({ Status: 204, Response: null, Steps: [...Steps] });
  const { stdout } = await weft(["plan", "-f", "{{.Object}}", "rm", "-f", "web", "web"], {
    service: { plan },
  });
  assert.equal(stdout, "process 7\n");
});

for (const subnets of ["0.0.0.0/24 0.0.0.0/24", "0.0.0.0/0 10.7.0.0/24", "fd07::/64 ::/0", "0::0/64 ::/80"])
  test(`network create accepts subnets ${subnets}, since an all-zero address means auto-allocate`, async () => {
    const options = subnets.split(" ").flatMap((subnet) => ["--subnet", subnet]);
    const { status, stderr } = await weft(["network", "create", ...options, "web"]);
    assert.equal(status, 0, stderr);
  });

test("network expose prints the DNS domain of each network", async () => {
  const exposeNetwork = async (name: string) => ({
    Domain: `${name}.weft.internal`,
    Warnings: ["no dnsmasq"],
  });
  const { stdout, stderr } = await weft(["network", "expose", "one", "two"], { service: { exposeNetwork } });
  assert.deepEqual(
    [stdout, stderr],
    ["one.weft.internal\ntwo.weft.internal\n", "weft: warning: no dnsmasq\n"],
  );
});

test("network ls shows the EXPOSED column when any network is exposed", async () => {
  const networks = () => [sampleNetwork, { ...sampleNetwork, Exposed: true as const }];
  const { stdout } = await weft(["network", "ls"], { service: { networks } });
  assert.match(stdout, / EXPOSED\n.* false\n.* true\n$/);
});

test("does not issue or rotate a token if --ttl is out of range", async () => {
  for (const ttl of ["0s", "25h"]) {
    const { status, stderr, calls } = await weft([
      "cluster",
      "join-token",
      "--rotate",
      "--ttl",
      ttl,
      "worker",
    ]);
    assert.match(stderr, /ttl/);
    assert.deepEqual([status, calls], [1, []]);
  }
});

test("doctor doesn't present a note as something to do", async () => {
  const common = { Code: "kernel-feature", Reason: "kernel-feature/test", Args: {}, Certainty: "observed" };
  const note = {
    ...common,
    Subject: "ipvlan",
    Check: "ipvlan",
    Level: "note",
    Found: "missing",
    Advice: "load it",
  };
  const { status, stdout } = await weft(["doctor"], { service: { doctor: async () => [note] } });
  assert.equal(status, 0);
  assert.match(stdout, /missing\n\nFor your information:\nipvlan: load it\n$/);
});
