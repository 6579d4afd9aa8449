import assert from "node:assert/strict";
import { once } from "node:events";
import { Socket } from "node:net";
import { test } from "node:test";
import { setImmediate as turn } from "node:timers/promises";
import { connect } from "node:tls";
import { clientTls, createSigningRequest } from "../../../src/cluster/certificates/index.ts";
import { ManagerClient } from "../../../src/cluster/rpc/manager-client.ts";
import { parseAddress } from "../../../src/core/index.ts";
import { socketAddress, sys } from "../../../src/linux/kernel/index.ts";
import { TestClock } from "../../network/cnm/deterministic.ts";
import { withNetns } from "../../support/netns-fixture.ts";
import { isRemoved, join, nodeInfo, withManager } from "../manager/manager-fixture.ts";

test("a node receives keepalives on an idle stream and times out when they stop", () =>
  withManager(
    async (server) => {
      const clock = new TestClock(); // each keepalive restarts the client's timer
      const { credentials } = await join(server, 1);
      const client = new ManagerClient(server.address, credentials, isRemoved, clock);
      const changes = client.records(new AbortController().signal)[Symbol.asyncIterator]();
      await changes.next();
      const next = changes.next();
      const before = clock.sleeps.length;
      while (clock.sleeps.length < before + 3) await turn();
      clock.wakeAll();
      await assert.rejects(next, {
        code: "MANAGER_UNREACHABLE",
        message: "no response from the manager for 15s",
      });
      assert.deepEqual(new Set(clock.sleeps), new Set([15_000]));
    },
    { silenceMs: 60 },
  ));

test("a manager closes the connection to a node that silently disappears", { timeout: 60_000 }, () =>
  withNetns(1, async ([host]) => {
    host.exec("ip", "link", "set", "lo", "up");
    let close = () => {};
    const closed = new Promise<void>((resolve) => {
      close = resolve;
    });
    const log = {
      debug: ({ path }: Readonly<Record<string, unknown>>) => path === "/v1/records" && close(), // on close
      warn: () => {},
      error: () => {},
    };
    await withManager(
      async ({ manager, address }) => {
        const { key, request } = await createSigningRequest();
        const joining = { SigningRequest: request, Node: nodeInfo(1) };
        const { Certificate: certificate } = await manager.authority.join(
          manager.authority.joinToken("worker"),
          joining,
        );
        const fd = host.run(() => sys.socket(sys.AF_INET, sys.SOCK_STREAM, 0));
        sys.connect(fd, socketAddress(parseAddress(address.host), address.port), "the manager");
        const tls = clientTls({ certificate, key, ca: manager.authority.ca }, isRemoved);
        const node = connect({ ...tls, socket: new Socket({ fd }) });
        node.write(
          'POST /v1/records HTTP/1.1\r\nContent-Type: application/json\r\nContent-Length: 12\r\n\r\n{"Known":""}',
        );
        await once(node, "data");
        host.exec("ip", "link", "set", "lo", "down"); // drops all traffic in both directions
        await closed;
        node.destroy();
      },
      { silenceMs: 150, log },
      host,
    );
  }),
);
