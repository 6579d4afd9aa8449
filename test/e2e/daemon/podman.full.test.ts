import assert from "node:assert/strict";
import { chmodSync, mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { test } from "node:test";
import { weftProgram } from "../../cli/weft-program.ts";
import { repositoryDir } from "../../support/fixture-file.ts";
import { busyboxImage } from "../../support/peers/busybox-image.ts";
import { removeCgroupsNamed } from "../../support/peers/cgroups.ts";
import { podman5 } from "../../support/peers/conda.ts";
import { findProgram, runProgram } from "../../support/peers/programs.ts";
import { until } from "../until.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

/** Podman 5 does not grant NET_RAW by default, and ping needs it. */
const ping = ["--cap-add", "NET_RAW", "box", "ping"];

/** Runs Podman and returns its output. */
type Podman = (...args: readonly string[]) => Promise<string>;

/** A Podman version and how it discovers weft's networks and plugin. */
interface Version {
  readonly program: () => string;
  /** The daemon config key for Podman's network config directory. */
  readonly key: string;
  /** The plugin's file name in packaging/plugins, and its name once installed. */
  readonly plugin: readonly [string, string];
  /** Extra lines for the `network` and `engine` sections of containers.conf. */
  readonly network: (plugins: string) => string;
  readonly engine?: () => string;
}

const versions = {
  "Podman 4": {
    program: () => findProgram("podman"),
    key: "weft-cni-dir",
    plugin: ["weft-cni", "weft-cni"],
    network: (plugins) => `network_backend = "cni"\ncni_plugin_dirs = ["${plugins}"]`,
  },
  "Podman 5": {
    program: () => join(podman5(), "bin/podman"),
    key: "weft-netavark-dir",
    plugin: ["weft-netavark", "weft"],
    network: (plugins) => `network_backend = "netavark"\nnetavark_plugin_dirs = ["${plugins}"]`,
    engine: () => `helper_binaries_dir = ["${podman5()}/lib/podman"]
conmon_path = ["${findProgram("conmon")}"]`,
  },
} satisfies Readonly<Record<string, Version>>;

/**
 * Runs `work` with a daemon and Podman, set up as in docs/guides/podman.md. Podman keeps its state in the
 * test directory and has a busybox image named `box`.
 */
function withPodman(
  version: Version,
  work: (daemon: TestDaemon, podman: Podman) => Promise<void>,
): Promise<void> {
  return withDaemon(
    async (daemon) => {
      const { dir } = daemon;
      const networks = join(dir, "networks");
      const configuration = join(dir, "daemon.json");
      writeFileSync(configuration, JSON.stringify({ [version.key]: networks }));
      await daemon.start("--config", configuration);

      const podman = setUpPodman(daemon, version, networks);
      await busyboxImage(dir);
      await podman("import", "--quiet", join(dir, "rootfs.tar"), "box");
      try {
        await work(daemon, podman);
      } finally {
        await podman("rm", "--force", "--all", "--time", "0");
        await removeCgroupsNamed(basename(dir));
      }
      await daemon.end("SIGTERM");
      assert.deepEqual(
        readdirSync(networks).filter((name) => /app|back/.test(name)),
        [],
      );
    },
    { started: false },
  );
}

function setUpPodman({ dir, netns, socketPath }: TestDaemon, version: Version, networks: string): Podman {
  const script = (file: string, line: string) => {
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, `#!/bin/sh\n${line}\n`);
    chmodSync(file, 0o755);
  };
  const bin = join(dir, "bin");
  const plugins = join(dir, "plugins");
  // Podman passes only some environment variables to the plugin when a container exits.
  script(join(bin, "weft"), `WEFT_HOST=${socketPath} exec ${process.execPath} ${weftProgram} "$@"`);
  const [plugin, name] = version.plugin;
  script(
    join(plugins, name),
    `PATH=${bin}:$PATH exec ${join(repositoryDir(), "packaging/plugins", plugin)} "$@"`,
  );

  const configuration = join(dir, "containers.conf");
  writeFileSync(
    configuration,
    `[containers]
default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]
[engine]
enable_port_reservation = false
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "runc"
${version.engine?.() ?? ""}
[network]
network_config_dir = "${networks}"
${version.network(plugins)}
`,
  );
  const program = [`CONTAINERS_CONF=${configuration}`, version.program(), "--storage-driver", "vfs"];
  const dirs = ["root", "runroot", "tmpdir"].flatMap((name) => [`--${name}`, join(dir, "podman", name)]);
  return async (command, ...args) => {
    const cgroup = command === "run" ? [`--cgroup-parent=/${basename(dir)}`] : [];
    const all = [...program, ...dirs, command ?? "", ...cgroup, ...args];
    return (await runProgram(netns.path, "env", all)).trim();
  };
}

for (const [name, version] of Object.entries(versions)) {
  test(`${name} and weft containers reach each other by name, even after a container restart`, () =>
    withPodman(version, async (daemon, podman) => {
      const fetch = (url: string) => runProgram(daemon.netns.path, "busybox", ["wget", "-qO-", url]);
      const names = () => daemon.ok("ps", "--format", "{{.Names}}");
      await daemon.ok("network", "create", "app");
      await daemon.ok("network", "create", "back");
      const serve = ["sh", "-c", "echo hello > /tmp/index.html; exec httpd -f -h /tmp"];
      const options = ["--network", "app:alias=shop", "--network", "back", "-p", "8080:80"];
      await podman("run", "--detach", "--name", "web", ...options, "box", ...serve);
      await until("the port is open", () => fetch("http://127.0.0.1:8080/").then(Boolean, () => false));

      for (const network of ["app", "back"]) {
        const run = ["run", "--rm", "--network", network];
        assert.equal(await podman(...run, "box", "wget", "-qO-", "http://web/"), "hello");
        assert.equal(
          await daemon.ok(...run, "--rootfs", "/", "busybox", "wget", "-qO-", "http://web/"),
          "hello",
        );
      }
      await daemon.ok("run", "-d", "--name", "native", "--network", "app", "--rootfs", "/", "sleep", "1000");
      assert.match(
        await podman("run", "--rm", "--network", "app", ...ping, "-c1", "native"),
        /1 packets received/,
      );
      await until("the temporary containers are removed", async () => (await names()) === "native\nweb");

      await podman("restart", "--time", "0", "web");
      await until("the port is open again", () => fetch("http://127.0.0.1:8080/").then(Boolean, () => false));
      assert.equal(
        await daemon.ok(..."run --rm --network app --rootfs / busybox wget -qO- http://shop/".split(" ")),
        "hello",
      );
      await podman("rm", "--force", "--time", "0", "web");
      assert.equal(await names(), "native");
      await assert.rejects(fetch("http://127.0.0.1:8080/"));
    }));

  test(`cleans up a container that ${name} removed while the weft daemon was down`, () =>
    withPodman(version, async (daemon, podman) => {
      await daemon.ok("network", "create", "app");
      const start = (name: string) =>
        podman("run", "--detach", "--name", name, "--network", "app", "box", "sleep", "1000");
      await start("stays");
      const id = await start("goes");
      await daemon.kill();
      await podman("rm", "--force", "--time", "0", "goes").catch(() => {}); // Podman 5 reports that weft was down
      assert.equal(await podman("ps", "--all", "--format", "{{.Names}}"), "stays");
      rmSync(`/var/lib/cni/results/app-${id}-eth0`, { force: true }); // Podman 4 keeps it after a failed DEL
      await daemon.start("--config", join(daemon.dir, "daemon.json"));
      assert.equal(await daemon.ok("ps", "--format", "{{.Names}}"), "stays");
      assert.match(
        await podman("run", "--rm", "--name", "goes", "--network", "app", ...ping, "-c1", "stays"),
        /1 packets received/,
      );
    }));
}

test("Podman 5 can create a network with --driver weft", () =>
  withPodman(versions["Podman 5"], async (daemon, podman) => {
    const create = ["network", "create", "--driver", "weft", "--subnet", "10.9.0.0/24", "app"];
    await podman(...create);
    const run = ["run", "--rm", "--network", "app"];
    assert.match(await podman(...run, "box", "ip", "address"), /inet 10\.9\.0\./);
    assert.match(await daemon.ok(...run, "--rootfs", "/", "busybox", "ip", "address"), /inet 10\.9\.0\./);
    await podman("network", "rm", "app");
    await podman(...create);

    await podman("network", "create", "mine");
    const { stderr } = await daemon.weft("network", "create", "mine");
    assert.match(stderr, /mine\.json already defines a network with a different driver/);
    assert.equal(await podman("network", "ls", "--filter", "name=mine", "--format", "{{.Driver}}"), "bridge");
  }));
