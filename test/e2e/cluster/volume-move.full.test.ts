import assert from "node:assert/strict";
import { join } from "node:path";
import { until } from "../until.ts";
import { clusterTests } from "./test-cluster.ts";
import { runningTasks } from "./test-services.ts";

const labTest = clusterTests();

labTest("moves a volume intact when any daemon is killed during the copy", async ({ lab, nodes }) => {
  const [manager, second, third] = nodes;
  const rootfs = ["--rootfs", "/var/lib/rootfs"];
  const checksum = "busybox md5sum /data/file";
  const fill = `busybox dd if=/dev/urandom of=/data/file bs=1M count=64; ${checksum}`;
  const runWith = async (volume: string, script: string) =>
    (
      await lab.ok(
        "exec",
        second.name,
        "weft",
        "run",
        "--rm",
        "-v",
        `${volume}:/data`,
        ...rootfs,
        "sh",
        "-c",
        script,
      )
    ).trim();
  const expected = await runWith("data", fill);
  const options = "--name db --mount src=data,dst=/data --update-monitor 0s --stop-grace-period 1s".split(
    " ",
  );
  await manager.ok("service", "create", ...options, ...rootfs, "sleep", "100000");

  for (const [from, to, victim] of [
    [second, third, second],
    [third, second, second],
    [second, third, manager],
  ] as const) {
    for await (const { State, Message } of manager.client.moveVolume("data", { Node: to.name })) {
      assert.equal(State, "moving", Message);
      if (Message.startsWith("copying")) break;
    }
    await lab.ok("kill", victim.name);
    await lab.ok("start", victim.name);
    await until("the manager is back", async () => (await manager.weft("service", "ls")).status === 0);
    await manager.ok("volume", "move", "data", to.name);
    assert.equal((await runningTasks(manager, "db"))[0]?.Node, to.name);
    assert.equal(await manager.ok("service", "exec", "db", "sh", "-c", checksum), expected);
    assert.match(await manager.fails("volume", "move", "data", from.name), /already contains data/);
    assert.match(await manager.fails("volume", "rm", "--node", to.name, "data"), /in use by db/);
    await manager.ok("volume", "rm", "--node", from.name, "data");
    assert.equal(await manager.ok("volume", "ls", "--all-nodes", "-q"), "data");
  }

  const file = join(lab.dir, "data.tar");
  await manager.ok("volume", "export", "data", "-o", file); // db has it mounted, but isn't writing
  assert.equal(
    await second.ok("volume", "import", "restored", file),
    `Imported volume restored on ${second.name}`,
  );
  assert.match(await second.fails("volume", "import", "restored", file), /already contains data/);
  assert.equal(await runWith("restored", checksum), expected);

  // This service needs a directory and a file that only the current node has.
  await lab.ok("exec", third.name, "sh", "-c", "mkdir /var/lib/conf && touch /var/lib/conf/ok");
  const mounts = "--mount src=data,dst=/data --mount type=bind,src=/var/lib/conf,dst=/conf,ro".split(" ");
  const script = "test -e /conf/ok && exec sleep 100000";
  await manager.ok(
    "service",
    "create",
    "--name=app",
    "--stop-grace-period=1s",
    ...mounts,
    ...rootfs,
    "sh",
    "-c",
    script,
  );
  const [before] = await runningTasks(manager, "db");
  assert.match(await manager.fails("volume", "move", "data", second.name), /bind source path does not exist/);
  assert.equal((await runningTasks(manager, "db"))[0]?.Id, before?.Id);

  await lab.ok("exec", second.name, "mkdir", "/var/lib/conf");
  const { status, stdout } = await manager.weft("volume", "move", "data", second.name);
  assert.equal(status, 1, stdout);
  for (const command of stdout.match(/(?<=^ {2}weft ).*/gm) ?? []) await manager.ok(...command.split(" "));
  for (const name of ["app", "db"])
    await until(`${name} is back`, async () => (await runningTasks(manager, name))[0]?.Node === third.name);
  assert.equal(await manager.ok("service", "exec", "db", "sh", "-c", checksum), expected);
});

labTest("cancels a stuck move, and then moves a huge sparse file", async ({ lab, nodes }) => {
  const [manager, source, target] = nodes;
  const options =
    "--mount src=disk,dst=/data --update-monitor 0s --stop-grace-period 1s --rootfs /var/lib/rootfs";
  await source.ok("volume", "create", "disk");
  await manager.ok("service", "create", "--name=vm", ...options.split(" "), "sleep", "100000");
  const inTask = (script: string) => manager.ok("service", "exec", "vm", "sh", "-ec", script);
  await inTask(
    "busybox truncate -s 1024G /data/image; busybox dd if=/dev/urandom bs=1M count=64 >> /data/image",
  );
  const describe =
    "busybox stat -c %s /data/image; busybox dd if=/data/image bs=1M skip=1048576 | busybox md5sum";
  const expected = await inTask(describe);

  const moving = manager.weft("volume", "move", "disk", target.name);
  await until(
    "the tasks are stopping",
    async () => (await manager.client.volumeMoves())[0]?.Copy !== undefined,
  );
  const tarDir = "/var/lib/weft/run/tar";
  await lab.ok(
    "exec",
    target.name,
    "sh",
    "-c",
    `until kill -STOP $(cat ${tarDir}/*/pid); do :; done 2>/dev/null`,
  );
  assert.match(
    (await manager.weft("status")).stdout,
    /Moving disk .* of 67.\dMB copied.*\n {2}Down until the move ends: vm\n/,
  );
  assert.match(await manager.fails("volume", "move", "disk", manager.name), /weft volume move --cancel/);

  await manager.ok("volume", "move", "--cancel");
  const { status, stderr } = await moving;
  assert.deepEqual([status, /was canceled/.test(stderr)], [1, true], stderr);
  for (const { name } of [source, target])
    await until(`tar has exited on ${name}`, async () => (await lab.ok("exec", name, "ls", tarDir)) === "");
  await until(
    "the service is back",
    async () => (await runningTasks(manager, "vm"))[0]?.Node === source.name,
  );
  await until(
    "the partial copy is gone",
    async () => !/disk|staging/.test(await target.ok("volume", "ls", "-q")),
  );

  await manager.ok("volume", "move", "disk", target.name);
  assert.match(await manager.fails("volume", "move", "--cancel", "disk"), /volume disk is not being moved/);
  assert.equal((await runningTasks(manager, "vm"))[0]?.Node, target.name);
  assert.equal(await inTask(describe), expected);
});

labTest(
  "restoring a backup from before a move does not restart a service on its old data",
  async ({ lab, nodes }) => {
    const [manager, second, third] = nodes;
    const options =
      "--mount src=ledger,dst=/data --update-monitor 0s --stop-grace-period 1s --rootfs /var/lib/rootfs";
    await second.ok("volume", "create", "ledger");
    await manager.ok("service", "create", "--name=ledger", ...options.split(" "), "sleep", "100000");
    const backup = join(lab.dir, "backup");
    await manager.ok("cluster", "backup", "--plaintext", backup);
    await manager.ok("volume", "move", "ledger", third.name);
    await manager.ok("service", "exec", "ledger", "sh", "-c", "echo latest > /data/file");

    await manager.ok("cluster", "restore", backup);
    const remedy = `volume release --node ${second.name} --to ${third.name} ledger`;
    await until("the stale copy is rejected", async () =>
      (await manager.ok("service", "ps", "ledger")).includes(remedy),
    );
    assert.deepEqual(await runningTasks(manager, "ledger"), []);
    await manager.ok(...remedy.split(" "));
    await until("the service is back", async () => (await runningTasks(manager, "ledger")).length > 0);
    assert.equal(await manager.ok("service", "exec", "ledger", "cat", "/data/file"), "latest");
  },
);
