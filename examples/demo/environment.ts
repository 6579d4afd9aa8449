// The library demo's environment: a throwaway host namespace, linked to an "outside" namespace by a veth pair.
import { closeSync, mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type InterfaceAddress, parseInterfaceAddress } from "../../src/core/index.ts";
import { mountPrivateDir, unmountPrivateDir } from "../../src/linux/kernel/index.ts";
import {
  createNetns,
  inNetnsAt,
  NETLINK_ROUTE,
  type NetlinkRequest,
  NetlinkSocket,
  openNetns,
  removeNetns,
  rtnetlink,
} from "../../src/linux/kernel/netlink/index.ts";

const { addAddress, changeLink, createLink, IFA_F_NODAD } = rtnetlink;

/** Uplink addresses, from the RFC 5737 and RFC 3849 documentation prefixes. */
const hostAddresses = ["192.0.2.1/24", "2001:db8::1/64"].map(parseInterfaceAddress);
const outsideAddresses = ["192.0.2.2/24", "2001:db8::2/64"].map(parseInterfaceAddress);

export interface DemoEnv {
  /** Temporary directory, deleted on teardown. */
  readonly dir: string;
  /** State directory under `dir`. Not created yet. */
  readonly root: string;
  /** Paths of the two namespaces. */
  readonly host: string;
  readonly outside: string;
  /** Tears everything down. Idempotent. */
  tearDown(): void;
}

/** Creates the namespaces and the link between them. */
export function createDemoEnv(): DemoEnv {
  const dir = realpathSync(mkdtempSync(join(tmpdir(), "weft-demo-")));
  const run = join(dir, "netns");
  const [host, outside] = [join(run, "host"), join(run, "outside")];
  const tearDown = () => {
    removeNetns(host);
    removeNetns(outside);
    unmountPrivateDir(run);
    rmSync(dir, { recursive: true, force: true });
  };
  try {
    mountPrivateDir(run);
    createNetns(host);
    createNetns(outside);
    const hostFd = openNetns(host);
    const peer = { name: "uplink", index: 20, netnsFd: hostFd };
    request(outside, [
      createLink({ name: "world", kind: { kind: "veth", peer }, index: 10 }),
      ...outsideAddresses.map((address) => withAddress(10, address)),
      changeLink(10, { up: true }),
      changeLink("lo", { up: true }),
    ]);
    closeSync(hostFd);
    request(host, [
      ...hostAddresses.map((address) => withAddress(20, address)),
      changeLink(20, { up: true }),
      changeLink("lo", { up: true }),
    ]);
    return { dir, root: join(dir, "root"), host, outside, tearDown };
  } catch (error) {
    tearDown();
    throw error;
  }
}

function withAddress(link: number, address: InterfaceAddress): NetlinkRequest {
  return addAddress({ link, address, flags: address.includes(":") ? IFA_F_NODAD : 0 });
}

function request(netns: string, requests: readonly NetlinkRequest[]): void {
  using socket = inNetnsAt(netns, () => NetlinkSocket.open(NETLINK_ROUTE));
  for (const outcome of socket.request(requests)) if (outcome !== undefined) throw outcome;
}
