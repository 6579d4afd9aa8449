import assert from "node:assert/strict";
import { test } from "node:test";
import { type BundleSources, bundleParts, findingOf } from "../../src/api/index.ts";
import { WeftError } from "../../src/core/index.ts";
import { collectAll } from "./fake-service.ts";

const partsOf = (sources: BundleSources) => collectAll(bundleParts(sources));
const secret = "canary";
const map = { password: secret };
const Command = { Env: [secret], Args: [secret], Mounts: [{ Volume: { Options: map } }] };
const Container = { Command, LogConfig: { Options: map }, Networks: [{ DriverOpts: map }] };

/** For each section, a record with one useful value and a secret wherever one can occur. */
const records: Partial<Record<keyof BundleSources, object>> = {
  services: {
    Spec: { Name: "kept", Labels: map, Container, Health: { Args: [secret] }, Constraints: [secret] },
    Registries: map,
    Problems: [secret],
    UpdateStatus: { Message: secret },
  },
  tasks: { Name: "kept", Message: secret },
  containers: { Name: "kept", Command: secret, Labels: map, Status: secret },
  networks: { Labels: map, Options: { ...map, parent: "kept" }, IPAM: { Options: map } },
  nodes: { Hostname: "kept", Labels: map, Message: secret, Wireguard: { PrivateKey: secret } },
  policies: { Spec: { select: { labels: { kept: secret } }, ingress: [{ from: [{ labels: map }] }] } },
  engines: { Name: "kept", Problems: [secret] },
  doctor: findingOf("cluster-node-state/not-ready", "kept", { state: "unready", message: secret }, [
    "problem",
    secret,
  ]),
  drift: { Object: "kept", Expected: { key: secret, privateKey: secret }, Found: { content: secret } },
  events: { Actor: { Name: "kept", Attributes: { message: secret, labels: secret, error: secret } } },
  log: { msg: secret, message: secret, err: { code: "kept", message: secret, stack: secret, details: map } },
};

for (const [section, record] of Object.entries(records))
  test(`leaves secrets and unknown fields out of the ${section} section`, async () => {
    const text = JSON.stringify(await partsOf({ [section]: () => [{ ...record, NewField: secret }] }));
    assert.match(text, /kept/);
    assert.doesNotMatch(text, /canary/);
  });

test("drops an allowlisted field that has an unexpected shape", async () => {
  const parts = await partsOf({ log: () => ({ msg: "ready", node: map, err: secret }) });
  assert.deepEqual(parts, [{ Section: "log", Records: [{ msg: "ready" }] }]);
});

test("reports a failed section by its error code and continues", async () => {
  const parts = await partsOf({
    nodes: () => Promise.reject(new WeftError("NO_QUORUM", secret)),
    log: () => [],
  });
  assert.deepEqual(parts, [
    { Section: "nodes", Records: [], Error: "NO_QUORUM" },
    { Section: "log", Records: [] },
  ]);
});

test("splits a long section into parts", async () => {
  const parts = await partsOf({ links: () => Array(120).fill({}) });
  assert.deepEqual(
    parts.map(({ Records }) => Records.length),
    [50, 50, 20],
  );
});
