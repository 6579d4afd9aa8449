import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { sys } from "../../../../src/linux/kernel/index.ts";
import { deleteLink } from "../../../../src/linux/kernel/netlink/rtnetlink/index.ts";
import { NETLINK_ROUTE, NetlinkSocket } from "../../../../src/linux/kernel/netlink/socket.ts";
import { withNetns } from "../../../support/netns-fixture.ts";

test("opens a netlink socket in a user namespace", () => {
  const module = new URL("../../../../src/linux/kernel/netlink/socket.ts", import.meta.url);
  const script = `import("${module}").then(({ NetlinkSocket }) => NetlinkSocket.open(${NETLINK_ROUTE}))`;
  execFileSync("unshare", ["--map-root-user", "--net", process.execPath, "-e", script]);
});

test("names the sysctl to raise if a batch exceeds the send buffer", () =>
  withNetns(1, ([netns]) => {
    const fd = netns.run(() => sys.socket(sys.AF_NETLINK, sys.SOCK_RAW, NETLINK_ROUTE));
    using socket = NetlinkSocket.adopt(fd);
    sys.setBufferSize(fd, "send", 1);
    const batch = Array.from({ length: 1000 }, () => deleteLink(99));
    assert.throws(() => socket.request(batch), /EMSGSIZE.*net\.core\.wmem_max/);
  }));
