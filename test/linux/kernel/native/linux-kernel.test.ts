import assert from "node:assert/strict";
import { statSync, writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { isWeftError, parseAddress, parseMac } from "../../../../src/core/index.ts";
import {
  hostNetns,
  isKernelError,
  type KernelObject,
  type LinkObject,
  LinuxKernel,
  netnsIdentity,
  type OpResult,
} from "../../../../src/linux/kernel/index.ts";
import { withNetns } from "../../../support/netns-fixture.ts";
import { kernelCompliance } from "../kernel-compliance.ts";
import { onLinux, onLinuxHost } from "./on-linux.ts";

kernelCompliance("Linux", onLinuxHost);

const create = (kernel: LinuxKernel, ...objects: readonly KernelObject[]) =>
  kernel.apply(objects.map((object) => ({ op: "create", object })));
const done = (outcomes: readonly OpResult[]) =>
  assert.deepEqual(
    outcomes,
    outcomes.map(() => undefined),
  );
const bridge = (name: string, more: Partial<LinkObject> = {}): LinkObject => ({
  kind: "link",
  netns: hostNetns,
  name,
  spec: { type: "bridge" },
  ...more,
});
const veth = (netns: string, mtu?: number): LinkObject =>
  bridge("veth0", { spec: { type: "veth", peer: { netns, name: "eth0" } }, mtu });

test("updates a container's hosts file without changing the inode", async () => {
  await onLinux(async ({ kernel, fileDir }) => {
    const file = (name: string, content: string): KernelObject => ({
      kind: "file",
      path: path.join(fileDir, "box", name),
      content,
    });
    done(await create(kernel, file("hosts", "one"), file("hostname", "box")));
    const inode = statSync(path.join(fileDir, "box", "hosts")).ino;
    done(
      await kernel.apply([
        { op: "change", object: file("hosts", "a longer one"), previous: file("hosts", "one") },
      ]),
    );
    assert.equal(statSync(path.join(fileDir, "box", "hosts")).ino, inode);
    done(await kernel.apply([{ op: "delete", object: file("hosts", "") }]));
    assert.ok(statSync(path.join(fileDir, "box")).isDirectory());
    done(await kernel.apply([{ op: "delete", object: file("hostname", "") }]));
    assert.throws(() => statSync(path.join(fileDir, "box")));
    writeFileSync(path.join(fileDir, "stray"), "somebody's");
    assert.deepEqual(await kernel.read({ namespaces: [], fileDir, lookUp: [] }), []);
  });
});

test("bind-mounts a container runtime's existing network namespace", async () => {
  await onLinux(async ({ kernel, host, netnsDir }) => {
    const child = host.start("unshare", ["--net", "sleep", "60"]);
    const theirs = `/proc/${child.pid}/ns/net`;
    while (netnsIdentity(theirs) === netnsIdentity(host.path))
      await new Promise((resolve) => setImmediate(resolve));
    const box = path.join(netnsDir, "box");
    writeFileSync(box, ""); // simulates a crash between creating the file and mounting
    done(await create(kernel, { kind: "netns", netns: box, from: theirs }));
    assert.equal(netnsIdentity(box), netnsIdentity(theirs));
    const bad = [
      ["nothing", "ENOENT"],
      ["file", "EINVAL"],
    ] as const;
    writeFileSync(path.join(netnsDir, "file"), "");
    for (const [name, errno] of bad) {
      const [outcome] = await create(kernel, {
        kind: "netns",
        netns: `${box}2`,
        from: path.join(netnsDir, name),
      });
      assert.ok(isKernelError(outcome, errno), name);
    }
    done(await kernel.apply([{ op: "delete", object: { kind: "netns", netns: box } }]));
  });
});

test("deletes a newly created bridge if configuring it fails", async () => {
  await onLinux(async ({ kernel, host }) => {
    const [outcome] = await create(kernel, bridge("br0", { alias: "x".repeat(300) }));
    assert.ok(isKernelError(outcome));
    assert.doesNotMatch(host.exec("ip", "link"), /br0/);
  });
});

test("reads and deletes a veth whose peer is in an unknown namespace", async () => {
  await withNetns(["host", "elsewhere"], async ({ host, elsewhere }) => {
    using kernel = new LinuxKernel(host.path);
    done(await create(kernel, veth(elsewhere.path)));
    const found = await kernel.read({ namespaces: [hostNetns], lookUp: [] });
    const link = found.find(({ object }) => object.kind === "link" && object.name === "veth0");
    assert.ok(link?.marked && link.object.kind === "link");
    assert.deepEqual(link.object.spec, { type: "unknown" });
    done(await kernel.apply([{ op: "delete", object: link.object }]));
    assert.doesNotMatch(host.exec("ip", "link"), /veth0/);
    await assert.rejects(create(kernel, link.object), (error) => isWeftError(error, "INTERNAL"));
  });
});

test("applies an MTU change to both ends of a veth pair", async () => {
  await onLinux(async ({ kernel, host, netnsDir }) => {
    const box = path.join(netnsDir, "box");
    done(await create(kernel, { kind: "netns", netns: box }, veth(box, 1500)));
    done(await kernel.apply([{ op: "change", object: veth(box, 1400), previous: veth(box, 1500) }]));
    assert.match(host.exec("nsenter", `--net=${box}`, "ip", "link", "show", "eth0"), /mtu 1400/);
    assert.match(host.exec("ip", "link", "show", "veth0"), /mtu 1400/);
  });
});

test("the error for an invalid sysctl value names the sysctl", async () => {
  await onLinux(async ({ kernel }) => {
    const [outcome] = await create(kernel, {
      kind: "sysctl",
      netns: hostNetns,
      key: "net/ipv4/ip_forward",
      value: "perhaps",
    });
    assert.ok(isKernelError(outcome, "EINVAL"));
    assert.match(outcome.message, /ip_forward/);
  });
});

test("does not mistake an unmounted namespace file for a namespace", async () => {
  await onLinux(async ({ kernel, netnsDir }) => {
    const netns = path.join(netnsDir, "box");
    writeFileSync(netns, "");
    const lookUp: readonly KernelObject[] = [
      { kind: "sysctl", netns, key: "net/ipv4/ip_forward", value: "1" },
    ];
    assert.deepEqual(await kernel.read({ namespaces: [netns], netnsDir, lookUp }), []);
  });
});

test("finds the leftover mount point file of an unused network namespace", async () => {
  await onLinux(async ({ kernel, netnsDir }) => {
    const netns = path.join(netnsDir, "box");
    writeFileSync(netns, "");
    const found = await kernel.read({
      namespaces: [netns],
      abandoned: new Set([netns]),
      netnsDir,
      lookUp: [],
    });
    assert.deepEqual(found, [{ object: { kind: "netns", netns }, marked: true }]);
  });
});

test("links can be created and read while other links are being deleted", async () => {
  await onLinux(async ({ kernel }) => {
    const names = Array.from({ length: 6 }, (_, i) => `a${i}`);
    done(await create(kernel, ...names.map((name) => bridge(name))));
    const deletions = names.map((name) => kernel.apply([{ op: "delete", object: bridge(name) }]));
    done(await create(kernel, bridge("b0"), { kind: "up", netns: hostNetns, link: "b0" }));
    for (const outcomes of await Promise.all(deletions)) done(outcomes);
    const found = await kernel.read({ namespaces: [hostNetns], lookUp: [] });
    assert.deepEqual(
      found.flatMap(({ object, marked }) => (marked && object.kind === "link" ? [object.name] : [])),
      ["b0"],
    );
  });
});

test("announcing a container's IP address updates the MAC in the host's neighbor cache", async () => {
  await onLinux(async ({ kernel, host, netnsDir }) => {
    const box = path.join(netnsDir, "box");
    const mac = parseMac("02:00:00:00:00:02");
    const spec = { type: "veth", peer: { netns: box, name: "eth0", mac } } as const;
    const up = (netns: string, link: string): KernelObject => ({ kind: "up", netns, link });
    done(
      await create(
        kernel,
        { kind: "netns", netns: box },
        bridge("veth0", { spec }),
        up(box, "eth0"),
        up(hostNetns, "veth0"),
      ),
    );
    const cached = ["10.0.0.2", "fd00::2"] as const;
    for (const one of cached)
      host.exec("ip", "neigh", "replace", one, "lladdr", "02:00:00:00:00:99", "dev", "veth0", "nud", "stale");
    const effect = {
      effect: "announce",
      netns: box,
      link: "eth0",
      mac,
      addresses: cached.map(parseAddress),
    } as const;
    const neighbors = () => host.exec("ip", "neigh", "show", "dev", "veth0");
    // Packets are lost while the link is still coming up, so retry. Effects are safe to repeat.
    while (cached.some((one) => !new RegExp(`^${one} lladdr ${mac}`, "m").test(neighbors())))
      assert.deepEqual(await kernel.run([effect]), [undefined]);
    const none = { ...effect, link: "none0" };
    const [failed, announced, nothing] = await kernel.run([none, effect, { ...effect, addresses: [] }]);
    assert.ok(isKernelError(failed, "ENODEV"));
    assert.deepEqual([announced, nothing], [undefined, undefined]);
  });
});
