import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import { createSessionDeps, NodeSession } from "../../../src/cluster/manager/node-session.ts";
import { protocolVersion } from "../../../src/cluster/protocol.ts";
import { RateLimiter } from "../../../src/cluster/rpc/rate-limiter.ts";
import { ServiceFixture } from "../simulation/service-fixture.ts";

test("only requests that a manager forwards are exempt from the rate limit", async () => {
  const fixture = await ServiceFixture.create(2);
  const { manager } = fixture;
  const deps = {
    ...createSessionDeps({
      manager,
      log: { warn: () => {}, error: () => {} },
      quorum: () => new AbortController().signal,
      leader: () => undefined,
    }),
    rateLimiter: new RateLimiter(manager.clock, { perSecond: 1, burst: 0 }), // rejects every charge
  };
  const send = (host: number | undefined, request: Parameters<NodeSession["handle"]>[0]) => {
    const member = host === undefined ? undefined : fixture.host(host).node.records.joined;
    const certificate = member && new X509Certificate(member.credentials.certificate);
    const client = { source: "192.0.2.9", node: member?.node, certificate };
    return fixture.cluster.during(
      new NodeSession(deps, new PassThrough(), client).handle({ ...request, protocol: protocolVersion }, 100),
    );
  };
  const own = { name: "subscribe", reference: manager.networks()[0]?.id ?? assert.fail() };
  const forwarded = { ...own, node: fixture.idOf(2) };
  const limited = { code: "QUOTA_EXCEEDED" };
  await assert.rejects(send(undefined, forwarded), limited, "a joining host");
  await assert.rejects(send(2, forwarded), limited, "a worker");
  await assert.rejects(send(1, own), limited, "a manager's own request");
  await assert.doesNotReject(send(1, forwarded));
});
