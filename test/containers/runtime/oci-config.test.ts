import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { suite, test } from "node:test";
import { defaultCapabilities, ownCapabilities } from "../../../src/containers/runtime/capabilities.ts";
import type { ContainerInit, MountInit } from "../../../src/containers/runtime/container-init.ts";
import {
  type ContainerFacts,
  checkContainer,
  ociConfig,
  thermalPaths,
} from "../../../src/containers/runtime/oci-config.ts";

const root = { uid: 0, gid: 0, groups: [], home: "/root" };
const ann = { uid: 1001, gid: 1002, groups: [10, 50], home: "/home/ann" };

const sandbox: ContainerInit["sandbox"] = {
  key: "/run/netns/box",
  files: [
    { source: "/files/hosts", target: "/etc/hosts" },
    { source: "/files/resolv.conf", target: "/etc/resolv.conf" },
  ],
  info: () => ({ containerId: "", hostname: "box", domainName: "" }),
};

/** Returns the OCI config for a container that runs `serve`. */
function configOf(init: Partial<ContainerInit> = {}, facts: Partial<ContainerFacts> = {}) {
  const layers = [{ point: "/", lower: "/", upper: "/own/upper", work: "/own/work" }];
  return ociConfig(
    { sandbox, command: ["serve"], ...init },
    { rootPath: "/own/root", layers, user: root, cgroup: "/weft-box", initProgram: undefined, ...facts },
  );
}

type Config = ReturnType<typeof configOf>;

/** Returns the mount targets in order, excluding the default mounts. */
function extraTargets({ mounts }: Pick<Config, "mounts">): readonly string[] {
  const defaults = configOf({ sandbox: { ...sandbox, files: [] } }).mounts.map(
    ({ destination }) => destination,
  );
  return mounts.map(({ destination }) => destination).filter((target) => !defaults.includes(target));
}

const bind = (target: string): MountInit => ({ type: "bind", source: "/data", target });

suite("OCI config", () => {
  test("sets only the requested resource limits", () => {
    const limits: readonly (readonly [ContainerInit["limits"], object])[] = [
      [undefined, {}],
      [{}, {}],
      [{ memoryBytes: 1024 }, { memory: { limit: 1024 } }],
      [{ cpus: 1.5 }, { cpu: { quota: 150_000, period: 100_000 } }],
      [{ cpus: 0.33333 }, { cpu: { quota: 33_333, period: 100_000 } }],
      [{ processes: 7 }, { pids: { limit: 7 } }],
    ];
    for (const [requested, expected] of limits) {
      const { devices: _, ...resources } = configOf(requested === undefined ? {} : { limits: requested })
        .linux.resources;
      assert.deepEqual(resources, expected);
    }
  });

  test("sets the requested ulimits and a default for nofile", () => {
    const nproc = { name: "nproc", soft: 10, hard: 20 };
    const requested = (init: Partial<ContainerInit>) =>
      configOf(init).process.rlimits.map(({ type, soft }) => `${type} ${soft}`);
    assert.deepEqual(requested({}), ["RLIMIT_NOFILE 1024"]);
    assert.deepEqual(requested({ ulimits: [nproc] }), ["RLIMIT_NOFILE 1024", "RLIMIT_NPROC 10"]);
    assert.deepEqual(requested({ ulimits: [{ name: "nofile", soft: 5, hard: 6 }] }), ["RLIMIT_NOFILE 5"]);
    assert.throws(() => configOf({ ulimits: [{ ...nproc, name: "files" }] }), {
      code: "INVALID_OPTION",
      message: /^invalid ulimit type: files\. Valid types are core, cpu, /,
    });
  });

  test("a non-root container user gets no effective capabilities", () => {
    const names = defaultCapabilities.map((name) => `CAP_${name}`);
    const asRoot = configOf().process;
    assert.deepEqual(asRoot.user, { uid: 0, gid: 0, additionalGids: [] });
    assert.deepEqual([...asRoot.capabilities.effective].sort(), names);
    const asAnn = configOf({}, { user: ann }).process;
    assert.deepEqual(asAnn.user, { uid: 1001, gid: 1002, additionalGids: [10, 50] });
    assert.deepEqual(asAnn.capabilities, {
      bounding: asRoot.capabilities.bounding,
      permitted: [],
      effective: [],
    });
  });

  test("sets default environment variables and lets the user override them", () => {
    const path = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
    assert.deepEqual(configOf({}, { user: ann }).process.env, [path, "HOSTNAME=box", "HOME=/home/ann"]);
    assert.deepEqual(configOf({ terminal: true }).process.env, [
      path,
      "HOSTNAME=box",
      "TERM=xterm",
      "HOME=/root",
    ]);
    const environment = { B: "2", PATH: "/bin", A: "x=y", HOME: "" };
    assert.deepEqual(configOf({ environment }).process.env, [
      "PATH=/bin",
      "HOSTNAME=box",
      "HOME=",
      "B=2",
      "A=x=y",
    ]);
  });

  test("a container with no hostname set uses the host's hostname", () => {
    const named = (hostname: string, domainName: string) =>
      configOf({ sandbox: { ...sandbox, info: () => ({ containerId: "", hostname, domainName }) } });
    assert.notEqual(named("", "").hostname, "");
    assert.ok(!("sysctl" in named("box", "").linux));
    assert.deepEqual(named("box", "example.test").linux.sysctl, { "kernel.domainname": "example.test" });
  });

  test("runs the container's command under an init process such as tini when requested", () => {
    const { process, mounts } = configOf({ command: ["serve", "-v"] }, { initProgram: "/usr/bin/tini" });
    assert.deepEqual(process.args, ["/run/init", "--", "serve", "-v"]);
    const init = mounts.find(({ destination }) => destination === "/run/init");
    assert.equal(init?.source, "/usr/bin/tini");
    assert.ok(init?.options.includes("ro"));
  });

  test("applies seccomp, masked paths and device restrictions unless the container is privileged", () => {
    const facts = ({ mounts, linux, process }: Config) => ({
      sys: mounts.find(({ destination }) => destination === "/sys")?.options.includes("ro"),
      dev: mounts.find(({ destination }) => destination === "/dev")?.type,
      masked: linux.maskedPaths.includes("/proc/kcore"),
      readonly: linux.readonlyPaths.includes("/proc/sys"),
      filtered: "seccomp" in linux,
      denied: linux.resources.devices.some(({ allow }) => !allow),
      capabilities: process.capabilities.effective.length,
    });
    const confined = { sys: true, masked: true, readonly: true, filtered: true, denied: true, dev: "tmpfs" };
    assert.deepEqual(facts(configOf()), { ...confined, capabilities: defaultCapabilities.length });
    const free = { sys: false, masked: false, readonly: false, filtered: false, denied: false, dev: "bind" };
    const capabilities = ownCapabilities().length;
    assert.deepEqual(facts(configOf({ privileged: true })), { ...free, capabilities });
    assert.ok(!("seccomp" in configOf({ seccomp: "unconfined" }).linux));
    const seccomp = '{"defaultAction":"SCMP_ACT_LOG"}';
    assert.equal(configOf({ privileged: true, seccomp }).linux.seccomp?.defaultAction, "SCMP_ACT_LOG");
  });

  test("masks each CPU's thermal_throttle directory", (t) => {
    const dir = mkdtempSync(join(tmpdir(), "weft-cpus-"));
    t.after(() => rmSync(dir, { recursive: true }));
    for (const path of [
      "cpu0/thermal_throttle",
      "cpu1",
      "cpu10/thermal_throttle",
      "cpufreq/thermal_throttle",
    ])
      mkdirSync(join(dir, path), { recursive: true });
    const paths = ["cpu0/thermal_throttle", "cpu10/thermal_throttle"].map((path) => join(dir, path));
    assert.deepEqual([...thermalPaths(dir)].sort(), paths);
    const masked = configOf().linux.maskedPaths;
    assert.deepEqual(
      masked.filter((path) => path.includes("thermal")),
      thermalPaths(),
    );
  });

  test("makes the rootfs read-only on request", () => {
    assert.deepEqual(configOf().root, { path: "/own/root", readonly: false });
    assert.deepEqual(configOf({ readOnly: true }).root, { path: "/own/root", readonly: true });
  });
});

suite("OCI config mounts", () => {
  test("mounts parent directories before their subdirectories", () => {
    const mounts = ["/a/b/c", "/a", "/etc", "/a/b"].map(bind);
    const layers = ["/", "/home"].map((point) => ({ point, lower: point, upper: "/u", work: "/w" }));
    assert.deepEqual(extraTargets(configOf({ mounts }, { layers })), [
      "/home",
      "/a",
      "/etc",
      "/a/b",
      "/a/b/c",
      "/etc/hosts",
      "/etc/resolv.conf",
    ]);
  });

  test("orders mounts so that user mounts cannot cover /proc, /dev or /sys", () => {
    const order = ["/data", "/etc/hosts", "/proc", "/dev", "/sys", "/dev/log"];
    const { mounts } = configOf({ mounts: ["/dev/log", "/data"].map(bind) });
    assert.deepEqual(
      mounts.map(({ destination }) => destination).filter((path) => order.includes(path)),
      order,
    );
  });

  test("lets a bind mount override /etc/hosts", () => {
    const { mounts } = configOf({ mounts: [bind("/etc/hosts")] });
    const sources = mounts.filter(({ destination }) => destination === "/etc/hosts").map((one) => one.source);
    assert.deepEqual(sources, ["/data"]);
  });

  test("applies the requested mount options", () => {
    const optionsOf = (mount: MountInit) =>
      configOf({ mounts: [mount] }).mounts.find(({ destination }) => destination === mount.target)?.options;
    assert.deepEqual(optionsOf(bind("/data")), ["rbind", "rprivate"]);
    assert.equal(
      optionsOf({ type: "bind", source: "/etc/passwd", target: "/data", readOnly: true })?.at(-1),
      "ro",
    );
    assert.deepEqual(optionsOf({ type: "bind", source: "/", target: "/data", readOnly: true }), [
      "rbind",
      "rprivate",
      "ro",
      "rro",
    ]);
    assert.deepEqual(optionsOf({ type: "tmpfs", target: "/data", options: ["size=1m"] }), [
      "nosuid",
      "nodev",
      "noexec",
      "size=1m",
    ]);
  });

  test("mounts a fresh /run unless the container has a custom rootfs", () => {
    const hasRun = ({ mounts }: Config) => mounts.some(({ destination }) => destination === "/run");
    assert.equal(hasRun(configOf()), true);
    assert.equal(hasRun(configOf({ rootfs: "/srv/root" })), false);
  });

  test("rejects a mount with a relative path or a destination of /", () => {
    for (const target of ["/", "//", "/a/..", "/./"])
      assert.throws(() => configOf({ mounts: [bind(target)] }), {
        code: "INVALID_OPTION",
        message: "invalid mount path: the destination can't be '/'",
      });
    for (const mount of [
      bind("data"),
      { ...bind("/data"), source: "data" },
      { type: "tmpfs", target: "data" },
    ] as const)
      assert.throws(() => configOf({ mounts: [mount] }), {
        code: "INVALID_OPTION",
        message: 'invalid mount path "data": must be absolute',
      });
  });
});

suite("container validation", () => {
  const check = (init: Partial<ContainerInit>) =>
    checkContainer((any) => ({ sandbox: any, command: ["serve"], ...init }));

  test("rejects an empty command or NUL characters before creating anything", () => {
    check({});
    const none = "no command specified. Provide an executable and its arguments";
    for (const [init, message] of [
      [{ command: [] }, none],
      [{ command: [""] }, none],
      [{ command: ["a", "b\0c"] }, 'invalid NUL character in "b\\u0000c"'],
      [{ environment: { A: "\0" } }, 'invalid NUL character in "\\u0000"'],
      [{ environment: { "\0": "a" } }, 'invalid NUL character in "\\u0000"'],
    ] as const)
      assert.throws(() => check(init), { code: "INVALID_COMMAND", message });
  });
});
