import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { journeyOf, vxlanPort } from "./journey.ts";
import { type HookVisit, tracerTable } from "./tracer.ts";

/** Builds a trace record for one netfilter hook. `addresses` has the form "source > destination". */
function visit(hook: string, addresses: string, destinationPort = 1): HookVisit {
  const [source = "", destination = ""] = addresses.split(" > ");
  return {
    family: "inet",
    table: tracerTable,
    chain: hook,
    hook,
    type: "filter",
    packet: { iif: "", oif: "", source, sourcePort: 1, destination, destinationPort, payload: "" },
    matched: [],
    policy: "accept",
  };
}

const sends = (addresses: string, port?: number) =>
  ["output", "postrouting"].map((hook) => visit(hook, addresses, port));
const receives = (addresses: string, port?: number) =>
  ["prerouting", "input"].map((hook) => visit(hook, addresses, port));

/** Merges per-namespace traces and summarizes each step as "NAME sends" or "NAME receives". */
function order(seen: Readonly<Record<string, readonly HookVisit[]>>): readonly string[] {
  const journey = journeyOf("client", new Map(Object.entries(seen)));
  return journey.map(
    ({ place, visits }) => `${place} ${visits[0]?.hook === "output" ? "sends" : "receives"}`,
  );
}

suite("ordering traces from multiple namespaces", () => {
  test("a packet timeline shows a proxy's upstream request before the reply to the client", () => {
    const seen = {
      client: [...sends("client > proxy"), ...receives("proxy > client")],
      proxy: [
        ...receives("client > proxy"),
        ...sends("inner > server"),
        ...receives("server > inner"),
        ...sends("proxy > client"),
      ],
      server: [...receives("inner > server"), ...sends("server > inner")],
    };
    assert.deepEqual(order(seen), [
      "client sends",
      "proxy receives",
      "proxy sends",
      "server receives",
      "server sends",
      "proxy receives",
      "proxy sends",
      "client receives",
    ]);
  });

  test("a packet timeline shows a forwarded DNS query before the reply to the container", () => {
    const seen = {
      client: [
        ...sends("client > resolver"),
        ...receives("client > resolver"),
        ...sends("resolver > client"),
        ...receives("resolver > client"),
      ],
      host: [...sends("host > server"), ...receives("server > host")],
      server: [...receives("host > server"), ...sends("server > host")],
    };
    assert.deepEqual(order(seen), [
      "client sends",
      "client receives",
      "host sends",
      "server receives",
      "server sends",
      "host receives",
      "client sends",
      "client receives",
    ]);
  });

  test("follows a packet through a VXLAN tunnel between two hosts", () => {
    const tunnel = "host1 > host2";
    const forwards = (addresses: string) => [visit("prerouting", addresses), visit("postrouting", addresses)];
    const seen = {
      host1: [...forwards("client > web"), ...sends(tunnel, vxlanPort)],
      host2: [...receives(tunnel, vxlanPort), ...forwards("client > web")],
      client: sends("client > web"),
      web: receives("client > web"),
    };
    assert.deepEqual(order(seen), [
      "client sends",
      "host1 receives",
      "host1 sends",
      "host2 receives",
      "host2 receives",
      "web receives",
    ]);
  });

  test("throws if a packet has no sender or its trace is incomplete", () => {
    assert.throws(
      () => order({ client: sends("client > web"), host: receives("x > web") }),
      /nothing leads to/,
    );
    assert.throws(() => order({ client: [visit("output", "client > web")] }), /a packet is lost/);
  });
});
