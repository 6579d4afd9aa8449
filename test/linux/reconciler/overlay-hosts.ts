import { parseAddress, parseInterfaceAddress, parseMac } from "../../../src/core/index.ts";
import { MemoryStore } from "../../../src/core/store/index.ts";
import { hostNetns, type KernelObject, LinuxKernel } from "../../../src/linux/kernel/index.ts";
import { Journal, Reconciler } from "../../../src/linux/reconciler/index.ts";
import { type TestNetns, withNetns } from "../../support/netns-fixture.ts";
import { bridge, neighbor, port, up, wanted } from "./objects.ts";

const macOf = (host: number) => parseMac(`02:57:00:00:00:0${host}`);

/** Returns the kernel objects for one side (host 1 or 2) of a two-host overlay network. */
function overlayOn(local: number, underlay: string): readonly KernelObject[] {
  const vtep = (host: number) => parseAddress(`${underlay}${host}`);
  const other = 3 - local;
  const entry = { kind: "fdb", netns: hostNetns, link: "vx0", mac: macOf(other) } as const;
  const address = (text: string): KernelObject => ({
    kind: "address",
    netns: hostNetns,
    link: "ov0",
    address: parseInterfaceAddress(text),
  });
  return [
    bridge("ov0", { mac: macOf(local), mtu: 1430 }),
    bridge("vx0", { spec: { type: "vxlan", vni: 70_000, local: vtep(local), port: 4789 }, mtu: 1430 }),
    { ...port("vx0", "ov0"), tunnel: true },
    address(`10.88.0.${local}/24`),
    address(`fd88::${local}/64`),
    up("ov0"),
    up("vx0"),
    { ...entry, destination: vtep(other) },
    entry,
    neighbor("ov0", `10.88.0.${other}`, macOf(other)),
    neighbor("ov0", `fd88::${other}`, macOf(other)),
  ];
}

export interface OverlayHost {
  readonly host: TestNetns;
  readonly reconciler: Reconciler;
}

/** Runs `work` on two hosts joined by an overlay. Their underlay addresses start with `underlay`. */
export async function onTwoHosts(
  underlay: string,
  work: (one: OverlayHost, two: OverlayHost) => Promise<void>,
): Promise<void> {
  await withNetns(["one", "two"], async ({ one, two }) => {
    one.exec("ip", "link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns", two.path);
    const reconcilers: Reconciler[] = [];
    try {
      for (const [i, host] of [one, two].entries()) {
        const prefix = underlay.includes(":") ? ["64", "nodad"] : ["24"];
        host.exec(
          "ip",
          "address",
          "add",
          `${underlay}${i + 1}/${prefix[0]}`,
          "dev",
          "eth0",
          ...prefix.slice(1),
        );
        host.exec("ip", "link", "set", "eth0", "up");
        const kernel = new LinuxKernel(host.path);
        const reconciler = new Reconciler({
          kernel,
          journal: new Journal(new MemoryStore()),
          handlers: [],
        });
        reconcilers.push(reconciler);
        await reconciler.change(new Map([["network", wanted(...overlayOn(i + 1, underlay))]]));
      }
      const [first, second] = reconcilers;
      if (first === undefined || second === undefined) throw new Error("both hosts have a reconciler");
      await work({ host: one, reconciler: first }, { host: two, reconciler: second });
    } finally {
      for (const reconciler of reconcilers) await reconciler.close();
    }
  });
}

/** Pings the second host over IPv4 and IPv6. Throws if there is no reply. */
export function ping(host: TestNetns): void {
  // The kernel finishes bringing up a link in the background, so the first packet can be lost.
  for (const [program, address] of [
    ["ping", "10.88.0.2"],
    ["ping6", "fd88::2"],
  ] as const)
    host.exec(
      "sh",
      "-c",
      `for _ in 1 2 3 4 5; do busybox ${program} -c 1 -W 1 ${address} && exit; done; false`,
    );
}
