import assert from "node:assert/strict";
import { chmodSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import type { Node } from "../../../src/api/index.ts";
import { readContexts } from "../../../src/cli/contexts/context-file.ts";
import { SelectedDaemon } from "../../../src/cli/contexts/selected-daemon.ts";
import { type CliEnvironment, processEnvironment } from "../../../src/cli/framework/context.ts";
import { runCli } from "../../../src/cli/program.ts";
import { WeftError } from "../../../src/core/index.ts";
import { fakeService, sampleNode } from "../../api/fake-service.ts";
import { withServer } from "../../api/http-fixture.ts";
import { weftAt } from "../cli-fixture.ts";
import { type FakeSsh, withFakeSsh } from "../ssh/fake-ssh.ts";

/** Runs HOST.sh if it exists, and then connects to HOST.sock. `ssh -G` prints the file `config`. */
const sshScript = `cd "$HOME"
for arg; do case $arg in root@*) host=\${arg#root@};; esac; done
case $1 in -G) cat config; exit;; -O) test -e master; exit;; esac
[ -e "$host.sh" ] && . "./$host.sh"
exec weft __connect "$host.sock"`;
const poweredOff = "echo 'ssh: Connection timed out' >&2; exit 255";
/** The context's host has a name. The others are known only by the addresses that they advertise. */
const [a, b, c] = ["a", "192.0.2.2", "192.0.2.3"];

/** Three managers behind a fake ssh, and a context for the first. Tests edit the fields. */
class Cluster {
  nodes: Node[] = [1, 2, 3].map((n) => ({ ...sampleNode, Id: `id${n}`, Address: `192.0.2.${n}` }));
  /** Replacements for the operations of a host's daemon. */
  readonly overrides: Record<string, Record<string, (...args: unknown[]) => unknown>> = {};
  /** The hosts that received a change. */
  readonly changes: string[] = [];
  now = 0;
  deadline = new AbortController();
  readonly ssh: FakeSsh;

  constructor(ssh: FakeSsh) {
    this.ssh = ssh;
  }

  service(host: string, id: string) {
    const operations = {
      nodes: async () => this.nodes.map((node) => ({ ...node, Self: node.Id === id })),
      inspect: fakeService().service.cluster.inspect,
      updateNode: async () => void this.changes.push(host),
    };
    const overridable = Object.entries(operations).map(([name, run]) => [
      name,
      (...args) => (this.overrides[host]?.[name] ?? run)(...args),
    ]);
    return fakeService(Object.fromEntries(overridable)).service;
  }

  write(file: string, text: string) {
    writeFileSync(path.join(this.ssh.dir, file), text);
  }

  remove(file: string) {
    rmSync(path.join(this.ssh.dir, file));
  }

  get managers() {
    return Object.values(readContexts(this.ssh.env).Contexts[0].Cluster?.Managers ?? {});
  }

  /** Runs a command. `logins` has the arguments of each ssh that logged in, and `tried` has their hosts. */
  async weft(line: string) {
    const before = this.ssh.logins().length;
    const run = (argv: readonly string[], environment: CliEnvironment) =>
      runCli(argv, { ...environment, now: () => this.now, timeout: () => this.deadline.signal });
    const result = await weftAt("", line.split(" "), { env: this.ssh.env, run });
    const all = this.ssh.logins().slice(before);
    const logins = all.map(({ args }) => args).filter((args) => args.includes("__connect"));
    return { ...result, logins, tried: logins.map((args) => /root@(\S+)/.exec(args)?.[1]) };
  }

  /** Aborts the time limits that have started. */
  expire() {
    const { deadline } = this;
    this.deadline = new AbortController();
    deadline.abort();
  }

  /** Makes a host the only manager of another cluster. */
  reuse(host: string) {
    const { inspect } = fakeService().service.cluster;
    this.overrides[host] = {
      nodes: async () => [{ ...sampleNode, Id: "other" }],
      inspect: async () => ({ ...(await inspect()), Id: "other-cluster" }),
    };
  }
}

/** Runs `work` after one command, from which the context has learned the managers. */
function withCluster(work: (cluster: Cluster) => Promise<void>): Promise<void> {
  return withFakeSsh(sshScript, async (ssh) => {
    const cluster = new Cluster(ssh);
    const serve = async ([host, ...others]: readonly string[]): Promise<void> => {
      if (host !== undefined)
        return withServer(cluster.service(host, `id${3 - others.length}`), ({ socketPath }) => {
          symlinkSync(socketPath, path.join(ssh.dir, `${host}.sock`));
          return serve(others);
        });
      for (const line of ["context create prod --host ssh://root@a", "context use prod", "ps"])
        assert.equal((await cluster.weft(line)).stderr, "");
      await work(cluster);
    };
    await serve([a, b, c]);
  });
}

const change = "node update id3 --availability pause";
const urls = (...hosts: string[]) => hosts.map((host) => `ssh://root@${host}`);

test("fails over to another manager, and starts with that one for five minutes", () =>
  withCluster(async (cluster) => {
    assert.deepEqual(cluster.managers, urls(a, b, c));
    cluster.write("a.sh", poweredOff);
    const first = await cluster.weft(change);
    assert.deepEqual([first.status, first.tried, cluster.changes], [0, [a, b], [b]]);
    assert.equal(
      first.stderr,
      "weft: using manager ssh://root@192.0.2.2, skipping ssh://root@a (cannot reach a over SSH: Connection timed out)\n",
    );
    assert.match(first.logins[0], /ConnectTimeout=3 /);
    assert.doesNotMatch(first.logins.join(), /HostKey|KnownHosts/);

    cluster.remove("a.sh");
    cluster.now += 299_000;
    const second = await cluster.weft("node ls");
    assert.deepEqual(second.tried, [b]);
    assert.equal(second.stderr, "weft: using manager ssh://root@192.0.2.2 instead of ssh://root@a\n");

    cluster.now += 1000;
    const third = await cluster.weft("node ls");
    assert.deepEqual([third.tried, third.stderr], [[a], ""]);
  }));

test("names each manager and its reason if none is available", () =>
  withCluster(async (cluster) => {
    cluster.remove("a.sock");
    cluster.overrides[b] = { nodes: () => Promise.reject(new WeftError("NOT_A_MANAGER", "a worker")) };
    cluster.reuse(c);
    const { status, stderr } = await cluster.weft(change);
    assert.match(
      stderr,
      /^weft: no manager of context "prod" is available: ssh:\/\/root@a \(cannot reach the daemon .*\); ssh:\/\/root@192.0.2.2 \(a worker\); ssh:\/\/root@192.0.2.3 \(192.0.2.3 manages a different cluster.*\)\n$/,
    );
    assert.deepEqual([status, cluster.changes, cluster.managers], [1, [], urls(a, b, c)]);
  }));

test("skips a manager whose daemon doesn't respond", () =>
  withCluster(async (cluster) => {
    cluster.overrides[a] = { nodes: () => new Promise(() => cluster.expire()) };
    assert.match((await cluster.weft(change)).stderr, /skipping ssh:\/\/root@a \(no response in 5 s\)/);
    assert.deepEqual(cluster.changes, [b]);
  }));

test("limits the wait for a shared connection, but never for a login", () =>
  withCluster(async (cluster) => {
    cluster.write("config", "controlpath /socket\n");
    // Every time limit expires while ssh is logging in.
    const run = async () => {
      const running = cluster.weft(change);
      await setImmediate();
      cluster.expire();
      return running;
    };
    assert.deepEqual([(await run()).stderr, cluster.changes], ["", [a]]);
    cluster.write("master", "");
    assert.match((await run()).stderr, /skipping ssh:\/\/root@a \(no response in 5 s\)/);
  }));

test("keeps the long timeout through a jump host, unless the user has set one", () =>
  withCluster(async (cluster) => {
    cluster.write("config", "proxyjump gate\nconnecttimeout none\n");
    assert.match((await cluster.weft("node ls")).logins[0], /ConnectTimeout=30 /);
    cluster.write("config", "proxyjump gate\nconnecttimeout 7\n");
    assert.match((await cluster.weft("node ls")).logins[0], /ConnectTimeout=7 /);
  }));

test("doesn't repeat a change whose response was lost", () =>
  withCluster(async (cluster) => {
    const disconnect = () => process.kill(cluster.ssh.logins().at(-1).pid, "SIGKILL");
    cluster.overrides[a] = { updateNode: () => new Promise(disconnect) };
    const { status, stderr, tried } = await cluster.weft(change);
    assert.match(stderr, /may or may not have/);
    assert.deepEqual([status, tried, cluster.changes], [1, [a], []]);
  }));

test("doesn't try another manager after Ctrl-C", () =>
  withCluster(async (cluster) => {
    cluster.overrides[a] = { nodes: () => new Promise(() => daemon.close()) };
    const daemon = new SelectedDaemon(Object.create(processEnvironment, { env: { value: cluster.ssh.env } }));
    daemon.mayFailOver = true;
    await assert.rejects(daemon.connection(), { code: "SSH_FAILED" });
    assert.doesNotMatch(JSON.stringify(cluster.ssh.logins()), /192\.0\.2/);
  }));

test("keeps commands that act on one host on the context's host, even after a failover", () =>
  withCluster(async (cluster) => {
    cluster.write("a.sh", poweredOff);
    for (const line of ["ps --all-nodes", "network create -d overlay web", "volume rm --node id3 data"])
      assert.equal((await cluster.weft(line)).tried.at(-1), b, line);
    for (const line of [
      "ps",
      "rm web",
      "volume rm data",
      "volume rm --node=self data",
      "network create web",
      "network rm web",
      "plan network rm web",
      "cluster leave --force",
      "node ps",
      "node drain self",
    ]) {
      const { status, stderr, tried } = await cluster.weft(line);
      assert.deepEqual([status, tried], [1, [a]], line);
      assert.match(stderr, /doesn't fail over.* -H ssh:\/\/root@192.0.2.2 or -H ssh:\/\/root@192.0.2.3\n$/);
    }
    assert.deepEqual((await cluster.weft("-H ssh://root@a node ls")).tried, [a]);
  }));

test("follows its own role changes immediately, and other users' with the next command", () =>
  withCluster(async (cluster) => {
    const setRole = (at: number, Role: Node["Role"]) => {
      cluster.nodes[at] = { ...cluster.nodes[at], Role };
    };
    cluster.overrides[a] = { updateNode: async () => setRole(1, "worker") };
    await cluster.weft("node demote id2");
    assert.deepEqual(cluster.managers, urls(a, c));

    setRole(1, "manager");
    setRole(0, "worker");
    assert.deepEqual((await cluster.weft("node ls")).tried, [a, c]);
    assert.deepEqual(cluster.managers, urls(b, c));

    cluster.nodes.shift();
    cluster.now += 3_600_000;
    assert.deepEqual((await cluster.weft("node ls")).tried, [b]);
    assert.deepEqual(readContexts(cluster.ssh.env).Contexts[0].Addresses, {});
  }));

test("rejects another cluster on the context's host until the user selects it", () =>
  withCluster(async (cluster) => {
    cluster.reuse(a);
    const { status, stderr } = await cluster.weft("rm web");
    assert.equal(status, 1);
    await cluster.weft(/manages a different cluster.*`weft (.*)`/.exec(stderr)?.[1] ?? assert.fail(stderr));
    assert.equal((await cluster.weft("rm web")).stderr, "");
    assert.deepEqual(cluster.managers, urls(a));
  }));

test("recognizes its cluster after every known manager was replaced", () =>
  withCluster(async (cluster) => {
    cluster.overrides[a] = { nodes: async () => [{ ...sampleNode, Id: "new" }] };
    assert.deepEqual([(await cluster.weft("node ls")).stderr, cluster.managers], ["", urls(a)]);
  }));

test("fails over without changing a read-only contexts file", () =>
  withCluster(async (cluster) => {
    const file = path.join(cluster.ssh.dir, ".config/weft/contexts.json");
    const before = readFileSync(file, "utf8");
    chmodSync(file, 0o400);
    cluster.write("a.sh", poweredOff);
    assert.deepEqual([(await cluster.weft(change)).status, readFileSync(file, "utf8")], [0, before]);
  }));
