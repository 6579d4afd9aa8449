// Tests images and volumes on a single host, using the real CLI and the real skopeo.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { WeftProcess } from "../../cli/weft-program.ts";
import { busyboxLayer, imageOf, tarOf } from "../../containers/images/crafted-image.ts";
import { FakeRegistry } from "../../containers/images/fake-registry.ts";
import { until } from "../until.ts";
import { type TestDaemon, withDaemon } from "./test-daemon.ts";

const busybox = busyboxLayer();

function imageTest(name: string, work: (daemon: TestDaemon, registry: FakeRegistry) => Promise<void>): void {
  test(name, () =>
    withDaemon(async (daemon) => {
      const registry = await FakeRegistry.start(daemon.netns.path);
      await work(daemon, registry).finally(() => registry.close());
    }),
  );
}

imageTest("weft run pulls an image and applies its config", async (daemon, registry) => {
  const files = [
    { name: "app/", owner: 1001 },
    { name: "app/index.html", content: "hello" },
    { name: "data/", owner: 1001, mode: 0o700 },
    { name: "data/seed", content: "seed", owner: 1001 },
    { name: "bin/.wh.dd" },
  ];
  const script =
    'trap "exit 7" USR1; touch /data/own; echo $(id -u) $PWD $COLOR $0 $(ls /data /bin/dd 2>&-); httpd -p 80; sleep 999 & wait';
  const image = registry.push(
    "app:1",
    imageOf([busybox, files], {
      ...{
        User: "ann",
        Env: ["COLOR=red"],
        Entrypoint: ["sh", "-c", script],
        Cmd: ["word"],
        WorkingDir: "/app",
      },
      ...{ StopSignal: "SIGUSR1", Volumes: { "/data": {} }, ExposedPorts: { "80/tcp": {} } },
      Healthcheck: { Test: ["CMD-SHELL", "test ! -e /data/sick"], Interval: 1e8, Retries: 1 },
    }),
  );
  const { stderr } = await daemon.weft("run", "-d", "-P", "--name", "web", image);
  assert.equal(stderr, `image ${image}: contacting ${registry.host}\nimage ${image}: downloading\n`);
  const shows = (text: string) =>
    until(`ps shows ${text}`, async () => (await daemon.ok("ps")).includes(text));
  await shows("(healthy)");
  const port = (await daemon.ok("port", "web", "80")).split(/[:\n]/)[1];
  await until(
    "the server responds",
    () => daemon.netns.exec("sh", "-c", `busybox wget -qO- 127.0.0.1:${port} || true`) === "hello",
  );
  assert.equal(await daemon.ok("logs", "web"), "1001 /app red word /data: own seed");
  await daemon.ok("exec", "web", "touch", "/data/sick");
  await daemon.kill();
  await daemon.start();
  await shows("(unhealthy)");
  assert.match((await daemon.weft("rmi", image)).stderr, /in use by container web/);
  await daemon.ok("stop", "web");
  assert.equal(await daemon.ok("wait", "web"), "7");
  await daemon.ok("start", "web");
  await daemon.ok("exec", "web", "test", "-e", "/data/sick");
  await daemon.ok("rm", "-f", "web");
  assert.match(await daemon.ok("images"), /app +1 +[0-9a-f]{12} .* ago +[\d.]+MB$/);
  assert.match(await daemon.ok("image", "prune", "-af"), /^Deleted: /m);
});

imageTest(
  "a named volume is populated on first use, can be shared, and outlives its containers",
  async (daemon, registry) => {
    const image = registry.push(
      "app:1",
      imageOf([busybox, [{ name: "data/", owner: 1001 }, { name: "data/seed" }]]),
    );
    const run = (volume: string, line: string, ...options: string[]) =>
      daemon.ok("run", "-q", "--rm", "-u", "ann", "-v", volume, ...options, image, "sh", "-c", line);
    await Promise.all(["a", "b"].map((name) => run("data:/data", `touch /data/${name}`)));
    assert.equal(
      await run("data:/other:ro", "echo $(ls /other); touch /other/c 2>&- || echo refused"),
      "a b seed\nrefused",
    );
    assert.equal(await run("data:/data", "echo $(ls /data)", "--cap-add", "NET_ADMIN"), "a b seed");
    assert.equal(await run("empty:/data:nocopy", "ls /data"), "");

    const mine = join(daemon.dir, "mine");
    mkdirSync(mine);
    await daemon.ok("volume", "create", "-o", "type=none", "-o", "o=bind", "-o", `device=${mine}`, "mine");
    await daemon.ok("run", "-d", "--name", "keeper", "-v", "mine:/data", image, "sleep", "999");
    assert.match(await daemon.ok("volume", "ls"), /mine +keeper/);
    await daemon.ok("volume", "prune", "-f");
    assert.equal(await daemon.ok("volume", "prune", "-af"), "Deleted Volumes:\ndata\nempty");
    await daemon.ok("down", "--purge", "--volumes", "-f", ...daemon.dirs, "--netns", daemon.netns.path);
    assert.deepEqual(readdirSync(mine), ["seed"]);
  },
);

imageTest("rejects or safely confines malicious images", async (daemon, registry) => {
  const secret = join(daemon.dir, "secret");
  mkdirSync(secret);
  writeFileSync(join(secret, "passwd"), "spy:x:7:7::/:/bin/sh\n");
  const run = (entries: Parameters<typeof tarOf>[0], config: object, ...args: string[]) =>
    daemon.weft(
      "run",
      "-q",
      "--rm",
      "--pull",
      "always",
      registry.push("bad:1", imageOf([busybox, entries], config)),
      ...args,
    );
  const disk = { name: "disk", device: [7, 0], mode: 0o666 } as const;
  assert.match((await run([disk], {}, "dd", "if=/disk", "count=1")).stderr, /not permitted/);
  assert.match((await run([], { User: "nobody" }, "true")).stderr, /unable to find user nobody/);
  assert.match(
    (await run([{ name: "etc/passwd", symlink: `${secret}/passwd` }], { User: "spy" }, "id")).stderr,
    /unable to find user spy/,
  );
  for (const name of ["etc/hosts", "etc/resolv.conf"])
    assert.equal((await run([{ name, symlink: `${secret}/passwd` }], {}, "true")).status, 0);
  for (const name of ["proc", "dev", "data"])
    assert.doesNotMatch(
      (await run([{ name, symlink: secret }], { Volumes: { "/data": {} } }, "ls", `/${name}/`)).stdout,
      /passwd/,
    );
  assert.equal((await run([], { Volumes: { "/": {} }, ExposedPorts: { x: {} } }, "true")).status, 0);
  for (const config of [{ StopSignal: "NONE" }, { Env: ["A=\0"] }])
    assert.equal((await run([], config, "true")).status, 125, JSON.stringify(config));
  assert.deepEqual(
    [readdirSync(secret), readFileSync(join(secret, "passwd"), "utf8")],
    [["passwd"], "spy:x:7:7::/:/bin/sh\n"],
  );
  assert.equal(await daemon.ok("ps", "-aq"), "");
});

imageTest("runs an image with 127 layers, and enforces --device permissions", async (daemon, registry) => {
  const layers = Array.from({ length: 126 }, (_, at) => [{ name: "top", content: String(at) }]);
  const image = registry.push("deep:1", imageOf([busybox, ...layers]));
  assert.equal(await daemon.ok("run", "--rm", image, "cat", "/top"), "125");
  const open = (device: string, line: string) =>
    daemon.weft("run", "--rm", "--device", device, image, "sh", "-c", line);
  assert.equal((await open("/dev/kmsg:/log:w", ": > /log")).status, 0);
  assert.match((await open("/dev/kmsg:/log:r", ": > /log")).stderr, /not permitted/);
  assert.match((await open("/dev/missing", ":")).stderr, /device \/dev\/missing not found on this host/);
});

imageTest("cleans up a pull when the client or the daemon is killed", async (daemon, registry) => {
  const image = imageOf([busybox, [{ name: "large", content: randomBytes(100_000) }]]);
  const name = registry.push("slow:1", image);
  registry.stalled = [...image.blobs.keys()][2];
  const layers = () =>
    readdirSync(join(daemon.root, "images/overlay")).filter((entry) => entry.length === 64);
  for (const victim of ["user", "daemon"]) {
    const pull = daemon.open("image", "pull", name);
    await until(
      "the first layer is unpacked",
      () => existsSync(join(daemon.root, "images/overlay")) && layers().length === 1,
    );
    if (victim === "user") pull.child.kill("SIGKILL");
    else await daemon.kill().then(() => daemon.start());
    await pull.end();
    await until(
      `the pull is cleaned up after killing the ${victim}`,
      () => !existsSync(join(daemon.root, "images/scratch")),
    );
    assert.deepEqual([layers(), daemon.processes().filter(({ what }) => what.includes("skopeo"))], [[], []]);
  }
  registry.stalled = undefined;
  await daemon.ok("run", "--rm", name, "true");
});

imageTest(
  "supports login and image import, and suggests --rootfs for a host binary",
  async (daemon, registry) => {
    const image = registry.push("app:1", imageOf([busybox]));
    registry.credentials = "ann:secret";
    const weft = (input: string, ...args: string[]) =>
      new WeftProcess(daemon.socketPath, args, { env: { HOME: daemon.dir } }).end(input);
    const login = ["login", "-u", "ann", "--password-stdin", registry.host];
    assert.match((await weft("wrong\n", ...login)).stderr, /cannot log in to .*invalid username/);
    assert.match((await weft("secret\n", ...login)).stdout, /^Login succeeded/);
    assert.equal((await weft("", "pull", image)).status, 0);
    await weft("", "logout", registry.host);
    assert.match((await weft("", "pull", image)).stderr, /run weft login/);
    assert.doesNotMatch(daemon.log(), /secret/);

    const importing = daemon.open("image", "import", "-", "mine");
    importing.child.stdin?.write(tarOf(busybox));
    assert.equal((await importing.end()).status, 0);
    assert.equal(await daemon.ok("run", "--rm", "mine", "echo", "hello"), "hello");
    assert.match((await daemon.weft("run", "mine")).stderr, /image mine has no default command/);
    assert.match(await daemon.ok("plan", "run", "-v", "data:/data", "mine", "true"), /start/);
    assert.equal(await daemon.ok("volume", "ls", "-q"), "");

    for (const program of ["sh", "/bin/sh"]) {
      const { status, stderr } = await daemon.weft("run", "--rm", program, "-c", "echo it's");
      assert.equal(status, 125);
      assert.ok(stderr.endsWith(`instead: weft run --rm --rootfs / ${program} -c 'echo it'\\''s'\n`), stderr);
    }
    assert.doesNotMatch((await daemon.weft("run", "no-such-program")).stderr, /--rootfs/);
  },
);
