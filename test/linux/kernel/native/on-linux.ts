import { mkdirSync } from "node:fs";
import path from "node:path";
import { LinuxKernel } from "../../../../src/linux/kernel/index.ts";
import { type TestNetns, withNetns } from "../../../support/netns-fixture.ts";
import type { OnHost } from "../kernel-compliance.ts";

/** A network namespace that acts as a host, with a `LinuxKernel` attached. */
export interface LinuxHost {
  readonly kernel: LinuxKernel;
  readonly host: TestNetns;
  readonly netnsDir: string;
  readonly fileDir: string;
}

/** Runs `work` on a fresh host and tears the host down afterward. */
export async function onLinux(work: (host: LinuxHost) => Promise<void>): Promise<void> {
  await withNetns(["host"], async ({ host }) => {
    const dir = (name: string) => {
      const created = path.join(path.dirname(host.path), name);
      mkdirSync(created);
      return created;
    };
    const kernel = new LinuxKernel(host.path);
    try {
      await work({ kernel, host, netnsDir: dir("netns"), fileDir: dir("files") });
    } finally {
      kernel.close();
      kernel.close();
    }
  });
}

/** {@link onLinux} plus the helpers that the conformance tests use to make external changes. */
export const onLinuxHost: OnHost = (work) =>
  onLinux(({ host, ...rest }) =>
    work({
      ...rest,
      addForeignLink: (name) =>
        void host.exec("ip", "link", "add", name, "type", "veth", "peer", "name", `${name}p`),
      addForeignAddress: (link, address) => void host.exec("ip", "address", "add", address, "dev", link),
      addForeignChain: (family, table, chain) =>
        void host.exec(
          "nft",
          `add table ${family} ${table}; add chain ${family} ${table} ${chain} { type filter hook forward priority 0; policy drop; }`,
        ),
      removeForeignChain: (family, table) => void host.exec("nft", `delete table ${family} ${table}`),
      addUserRule: () =>
        void host.exec(
          "nft",
          'add set inet weft theirs { type ipv4_addr; }; add element inet weft theirs { 192.0.2.1 }; add chain inet weft more; add rule inet weft user ip saddr @theirs iifname @ifs tcp dport { 80, 443 } counter jump more comment "mine"',
        ),
      userRuleCount: () =>
        host
          .exec("nft", "list chain inet weft user")
          .split("\n")
          .filter((line) => line.includes("jump more comment")).length,
    }),
  );
