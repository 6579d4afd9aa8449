import assert from "node:assert/strict";
import { existsSync, mkdirSync, readFileSync, realpathSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { gzipSync } from "node:zlib";
import { Attach } from "../../src/api/index.ts";
import { podmanVersion } from "../../src/engines/podman-version.ts";
import { engineFindings } from "../../src/engines/tested-versions.ts";
import { type EngineFixture, engineTest } from "./engine-fixture.ts";

const settings = "etc/containers/containers.conf.d/weft.conf";

function put({ root }: EngineFixture, file: string, content: string | Buffer): string {
  mkdirSync(dirname(join(root, file)), { recursive: true });
  writeFileSync(join(root, file), content);
  return join(root, file);
}

const add = ({ engines, socket }: EngineFixture) => engines.addEngine({ Name: "podman", Socket: socket });
const networkFiles = ({ containers, root }: EngineFixture) =>
  containers.world.resources.all
    .filter(({ type }) => type === "engine-file")
    .map(({ id }) => id.slice(root.length));

for (const [version, plugin, file, usesCni] of [
  ["4.3.1", "cni/weft-cni", "/etc/cni/net.d/weft-app.conflist", true],
  ["5.8.2", "netavark/weft", "/etc/containers/networks/app.json", false],
] as const)
  engineTest(
    `Podman ${version} setup is idempotent, survives a restart, and is undone on removal`,
    async (fixture) => {
      const { root, engine } = fixture;
      engine.version = version;
      await fixture.createNetwork("app");
      const { Changes, Warnings } = await add(fixture);
      assert.deepEqual(
        [Changes.map((line) => line.split(" ")[0]), Warnings],
        [["linked", "wrote", "enabled"], []],
      );
      const link = join(root, "usr/local/lib", plugin);
      assert.match(
        readFileSync(realpathSync(link), "utf8"),
        usesCni ? /exec weft cni/ : /exec weft netavark/,
      );
      const written = readFileSync(join(root, settings), "utf8");
      assert.match(written, /^enable_port_reservation = false$/m);
      assert.equal(written.includes('network_backend = "cni"'), usesCni);
      assert.deepEqual(await add(fixture), { Changes: ["Podman is already set up"], Warnings: [] });
      await fixture.crash();
      assert.deepEqual(networkFiles(fixture), [file]);

      assert.deepEqual((await fixture.engines.removeEngine("podman")).Changes, [
        `removed ${link}`,
        `removed ${join(root, settings)}`,
      ]);
      assert.deepEqual(
        [existsSync(link), networkFiles(fixture), await fixture.engines.engines()],
        [false, [], []],
      );
    },
  );

engineTest(
  "Podman 4 setup reuses a packaged plugin and needs consent to hide existing networks",
  async (fixture) => {
    fixture.engine.version = "4.9.3";
    put(fixture, "usr/lib/cni/weft-cni", "");
    put(fixture, "etc/containers/networks/old.json", "{}");
    await assert.rejects(add(fixture), /cut off the containers on its networks old\./);
    assert.deepEqual([existsSync(join(fixture.root, settings)), networkFiles(fixture)], [false, []]);
    const { Changes } = await fixture.engines.addEngine({
      Name: "podman",
      Socket: fixture.socket,
      Force: true,
    });
    assert.doesNotMatch(Changes.join(), /linked/);
    assert.deepEqual((await add(fixture)).Changes, ["Podman is already set up"]);
  },
);

engineTest("removal leaves Podman 4 on CNI only if the user has networks there", async (fixture) => {
  const { root, engine, engines } = fixture;
  const removeWith = async (network: string) => {
    await add(fixture);
    mkdirSync(join(root, "etc/cni/net.d"), { recursive: true });
    writeFileSync(join(root, "etc/cni/net.d", `${network}.conflist`), "{}");
    return (await engines.removeEngine("podman")).Warnings.join();
  };
  engine.version = "4.3.1";
  assert.deepEqual([await removeWith("87-podman-bridge"), existsSync(join(root, settings))], ["", false]);
  assert.match(
    await removeWith("own"),
    /weft.conf keeps Podman on the CNI backend, which its networks \(own\) need/,
  );
  assert.match(readFileSync(join(root, settings), "utf8"), /^#.*\n\[network\]\nnetwork_backend = "cni"\n$/);
  engine.version = "5.8.2";
  assert.deepEqual([await removeWith("own"), existsSync(join(root, settings))], ["", false]);
});

engineTest("doctor reports Podman version and config changes since setup", async (fixture) => {
  const found = async () =>
    (await fixture.engines.engines()).flatMap(engineFindings).map(({ Level, Found }) => `${Level}: ${Found}`);
  fixture.engine.version = "4.3.1";
  await add(fixture);
  assert.deepEqual(await found(), ["ok: version 4.3.1 (tested with weft)"]);
  fixture.engine.version = "7.0.0";
  assert.deepEqual(await found(), [
    "ok: version 7.0.0",
    "problem: weft was set up for a different major version of Podman. Run weft engine add podman again",
  ]);
  assert.deepEqual((await add(fixture)).Warnings, []);
  fixture.engine.version = "3.4.4";
  assert.deepEqual((await add(fixture)).Warnings, ["weft has not been tested with podman 3.4.4"]);
  assert.deepEqual(await found(), ["warning: version 3.4.4 (not tested with weft)"]);
  rmSync(join(fixture.root, settings));
  assert.match((await found()).join(), /problem: the weft plugin or its Podman settings are missing/);
});

engineTest("reads a container's labels and DNS servers from the Podman API", async (fixture) => {
  const { engines, engine, controller } = fixture;
  engine.version = "5.8.2";
  await add(fixture);
  await fixture.createNetwork("app");
  const attach = (Name: string, netns: string, Dns: string[] = []) => {
    engine.containers.set(Name, {
      Config: { Image: "nginx", Tty: false, Labels: { tier: "front" } },
      HostConfig: { Dns: ["192.0.2.9"], ExtraHosts: ["db:192.0.2.5"] },
    });
    return engines.createAttachment(
      Attach.parse({
        Container: Name,
        Name,
        Netns: `/run/netns/${netns}`,
        Dns,
        Endpoint: { Network: "app" },
      }),
    );
  };
  await attach("pod", "cni-1");
  await attach("web", "netns-2");
  await attach("db", "netns-3", ["192.0.2.7"]);
  const tierOf = (name: string) => fixture.containers.registry.find(name).config.Labels.tier;
  await fixture.until(() => tierOf("web") === "front" && tierOf("db") === "front");
  assert.deepEqual(controller.sandbox("web").info().configuredHosts, ["192.0.2.9", "192.0.2.5"]);
  assert.deepEqual(
    ["web", "db"].map((name) => controller.sandbox(name).info().dns),
    [["192.0.2.9"], ["192.0.2.7"]],
  );
  assert.ok(!engine.requests.includes("GET /containers/pod/json"));
  await assert.rejects(engines.removeEngine("podman"), /Stop web, db first/);
});

engineTest("treats a container's labels as unknown until the Podman API returns them", async (fixture) => {
  const { engines, engine, controller } = fixture;
  await add(fixture);
  await fixture.createNetwork("app");
  for (const Name of ["netns-1", "cni-2"])
    await engines.createAttachment(
      Attach.parse({ Container: Name, Name, Netns: `/run/netns/${Name}`, Endpoint: { Network: "app" } }),
    );
  const labelsOf = (name: string) => controller.sandbox(name).info().labels?.given;
  assert.deepEqual([labelsOf("netns-1"), typeof labelsOf("cni-2")], [undefined, "object"]);
  engine.containers.set("netns-1", {
    Config: { Image: "nginx", Tty: false, Labels: { tier: "front" } },
    HostConfig: {},
  });
  await engines.refreshLabels();
  assert.equal(labelsOf("netns-1")?.tier, "front");
});

engineTest("reads Podman's version from its Debian package or from the binary", async (fixture) => {
  const packaged = put(fixture, "usr/bin/podman", "");
  const own = put(fixture, "opt/podman", `${"x".repeat(2_000_000)}github.com/containers/podman/v5/libpod`);
  assert.equal(await podmanVersion(packaged, fixture.root), "");
  put(
    fixture,
    "usr/share/doc/podman/changelog.Debian.gz",
    gzipSync("libpod (2:4.3.1+ds1-8) bookworm; urgency=medium"),
  );
  assert.deepEqual(
    [await podmanVersion(packaged, fixture.root), await podmanVersion(own, fixture.root)],
    ["4.3.1", "5"],
  );
});

engineTest("removing Podman keeps a plugin that weft did not install", async (fixture) => {
  await add(fixture);
  const other = put(fixture, "usr/local/lib/cni/weft-cni", "the user's own");
  await fixture.engines.removeEngine("podman");
  assert.equal(readFileSync(other, "utf8"), "the user's own");
});

engineTest("refuses to switch runtimes while services need its volumes, unless forced", async (fixture) => {
  const { engines, socket } = fixture;
  fixture.engine.version = "4.3.1";
  fixture.taskVolumes.push("data");
  await assert.rejects(add(fixture), { code: "VOLUME_CONFLICT", message: /weft volume data\. .* --force/ });
  assert.equal(engines.hasEngine, false);
  await engines.addEngine({ Name: "podman", Socket: socket, Force: true });
  await add(fixture); // changes nothing
  await assert.rejects(engines.removeEngine("podman"), {
    code: "VOLUME_CONFLICT",
    message: /podman volume data/,
  });
  await engines.removeEngine("podman", { force: true });
  assert.equal(engines.hasEngine, false);
});

engineTest("adding or removing Podman leaves volumes alone while Docker runs the tasks", async (fixture) => {
  const { engines, socket } = fixture;
  await engines.addEngine({ Name: "docker", Socket: socket });
  fixture.engine.version = "4.3.1";
  fixture.taskVolumes.push("data");
  await add(fixture);
  await engines.removeEngine("podman");
});
