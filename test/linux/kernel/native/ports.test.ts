import assert from "node:assert/strict";
import { test } from "node:test";
import { routeRequests } from "../../../../src/linux/kernel/native/route-requests.ts";
import { NetlinkSession } from "../../../../src/linux/kernel/native/session.ts";
import { withNetns } from "../../../support/netns-fixture.ts";
import { port } from "../../reconciler/objects.ts";

test("omits bridge port settings when reattaching a link to a non-bridge master", async () => {
  await withNetns(["host"], async ({ host }) => {
    host.exec("ip", "link", "add", "w0", "type", "veth", "peer", "name", "other");
    host.exec("ip", "link", "add", "br0", "type", "bridge");
    const session = new NetlinkSession({ fd: host.fd });
    try {
      const requestsFor = (op: "create" | "change", master: string) => {
        const object = port("w0", master);
        return routeRequests(session, op === "create" ? { op, object } : { op, object, previous: object });
      };
      assert.equal(requestsFor("create", "br0").length, 2);
      assert.equal(requestsFor("change", "br0").length, 2);
      assert.equal(requestsFor("change", "other").length, 1, "also applies to bond and VRF members");
    } finally {
      session.close();
      session.route("host").close();
    }
  });
});
