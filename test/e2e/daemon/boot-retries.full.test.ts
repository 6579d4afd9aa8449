import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, mkdirSync, renameSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { findProgram } from "../../support/peers/programs.ts";
import { until } from "../until.ts";
import { withDaemon } from "./test-daemon.ts";

test("after boot, keeps trying to restart a container until the disk, device or interface it needs appears", () =>
  withDaemon(async (daemon) => {
    const disk = join(daemon.dir, "disk");
    mkdirSync(join(disk, "share"), { recursive: true });
    cpSync(findProgram("busybox"), join(disk, "rootfs/bin/busybox"), { dereference: true });
    execFileSync("mknod", [join(disk, "device"), "c", "1", "3"]);
    const ip = (line: string) => daemon.netns.exec("ip", ...line.split(" "));
    const addLink = () => {
      ip("link add lan0 up type veth peer name lan1");
      ip("link set lan1 up");
      ip("address add 192.0.2.1/24 dev lan0");
    };
    addLink();
    await daemon.ok(..."network create -d macvlan -o parent=lan0 --subnet 198.51.100.0/24 lan".split(" "));
    const containers = {
      bind: `--mount type=bind,source=${disk}/share,target=/m --rootfs /`,
      device: `--device ${disk}/device:/dev/late --rootfs /`,
      rootfs: `--rootfs ${disk}/rootfs`,
      address: "-p 192.0.2.1:8080:80 --rootfs /",
      parent: "--network lan --rootfs /",
    };
    for (const [name, options] of Object.entries(containers))
      await daemon.ok(
        ...`run -d --restart always --stop-timeout 0 --name ${name} ${options} busybox sleep 1000`.split(" "),
      );

    await daemon.end("SIGPWR");
    execFileSync("umount", ["--lazy", join(daemon.root, "run")]);
    renameSync(disk, `${disk}.away`);
    ip("link delete lan0");
    await daemon.start();
    const stateOf = async (name: string) => (await daemon.client.container(name)).State;
    // The other two containers start anyway. weft connects them once the host IP and parent link appear.
    for (const name of ["bind", "device", "rootfs"])
      await until(`${name} fails to start`, async () => (await stateOf(name)).Error !== "");
    assert.match((await daemon.weft("doctor")).stdout, /restart bind.*bind source path does not exist/s);

    renameSync(`${disk}.away`, disk);
    addLink();
    for (const name of Object.keys(containers))
      await until(`${name} is running`, async () => (await stateOf(name)).Running);
    await until(
      "the macvlan interface exists",
      async () => (await daemon.weft("exec", "parent", "ip", "link", "show", "eth0")).status === 0,
    );
    await until("the port is published", () => daemon.netns.exec("ss", "-Htan").includes("192.0.2.1:8080"));
    ip("link delete lan0");
  }));
