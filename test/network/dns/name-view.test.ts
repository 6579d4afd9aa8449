import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { addressFromBytes, type Family, parseAddress } from "../../../src/core/index.ts";
import { NameTable, ownedBy, replicasOf } from "../../../src/network/dns/name-table.ts";
import { createView, type NameView } from "../../../src/network/dns/name-view.ts";
import { recordType } from "../../../src/network/dns/protocol.ts";
import { noData, resolve } from "../../../src/network/dns/resolver.ts";
import { SearchGuard } from "../../../src/network/dns/search-guard.ts";
import { addresses, idOf } from "./samples.ts";

const front = { id: idOf(1), name: "front" };
const back = { id: idOf(2), name: "Back.End" };
const end = { id: idOf(3), name: "end" };
const hidden = { id: idOf(4), name: "hidden" };

function sampleTable(): NameTable {
  const table = new NameTable();
  table.publish(front.id, idOf(11), { names: ["web", "front-only"], addresses: addresses("10.1.0.1") });
  table.publish(back.id, idOf(12), { names: ["web"], addresses: addresses("10.2.0.1", "fd02::1") });
  table.publish(back.id, idOf(13), { names: ["whole.front"], addresses: addresses("10.2.0.2") });
  table.publish(end.id, idOf(14), { names: ["Db.back", "gone.back"], addresses: addresses("10.3.0.1") });
  table.publish(back.id, idOf(15), { names: ["db"], addresses: addresses("10.2.0.3") });
  table.publish(front.id, idOf(16), { names: ["whole"], addresses: addresses("10.1.0.2") });
  table.publish(hidden.id, idOf(17), { names: ["secret"], addresses: addresses("10.4.0.1") });
  table.publish(end.id, idOf(18), { names: ["only.back"], addresses: addresses("fd03::1") });
  table.publish(back.id, idOf(19), { names: ["only"], addresses: addresses("10.2.0.4") });
  return table;
}

function lookup(view: NameView, name: string, family: Family): readonly string[] | undefined {
  return view.addresses(name, family)?.map(addressFromBytes);
}

test("tries an exact match first, then <name>.<network>", () => {
  const view = createView(sampleTable(), { networks: [front, back, end] });
  const table: readonly (readonly [name: string, v4: readonly string[] | undefined, why: string])[] = [
    ["web", ["10.1.0.1"], "the first network that has it"],
    ["web.back.end", ["10.2.0.1"], "scoped, and the network's name has capitals and a dot"],
    ["web.front", ["10.1.0.1"], "scoped to the first"],
    ["front-only.back.end", undefined, "scoped to a network without that name"],
    ["whole.front", ["10.2.0.2"], "an exact match beats a scoped one"],
    ["db.back.end", ["10.3.0.1"], "db.back in end beats db in back.end"],
    ["db.back", ["10.3.0.1"], "exact match in a later network"],
    ["only.back.end", [], "an IPv6-only match stops the search"],
    ["secret", undefined, "a network that is not in the view"],
    ["secret.hidden", undefined, "scoped to it"],
    ["web.back.end.weft.internal", ["10.2.0.1"], "a full name"],
    ["whole.front.weft.internal", ["10.1.0.2"], "a full name is always scoped"],
    ["db.back.end.weft.internal", ["10.2.0.3"], "db.back in end cannot take a full name of back.end"],
    ["gone.back.end.weft.internal", undefined, "even if back.end has no such name"],
    ["web.weft.internal", undefined, "a full name needs its network"],
    ["secret.hidden.weft.internal", undefined, "the full name in a network that is not in the view"],
    ["front", undefined, "a bare network name"],
    [".front", undefined, "nothing before the scope"],
    ["xfront", undefined, "no dot before the scope"],
    ["", undefined, "the root"],
  ];
  for (const [name, v4, why] of table) assert.deepEqual(lookup(view, name, 4), v4, `${name}: ${why}`);
});

test("an IPv6 lookup skips networks on which the name has only IPv4 addresses", () => {
  const view = createView(sampleTable(), { networks: [front, back] });
  assert.deepEqual(lookup(view, "web", 6), ["fd02::1"]);
  assert.deepEqual(lookup(view, "front-only", 6), []);
});

test("resolves a name from the first network that has an address for it", () => {
  const view = createView(sampleTable(), { networks: [back, front] });
  assert.deepEqual(lookup(view, "web", 4), ["10.2.0.1"]);
});

test("<name>.<network> searches every network with that name", () => {
  const table = sampleTable();
  const sameName = { id: idOf(5), name: "front" };
  table.publish(sameName.id, idOf(20), {
    names: ["web", "twin"],
    addresses: addresses("10.5.0.1", "fd05::1"),
  });
  const other = { id: idOf(6), name: "other" };
  const view = createView(table, { networks: [front, other, sameName] });
  assert.deepEqual(lookup(view, "web.front", 4), ["10.1.0.1"]);
  assert.deepEqual(lookup(view, "web.front", 6), ["fd05::1"]);
  assert.deepEqual(lookup(view, "twin.front", 4), ["10.5.0.1"]);
});

test("PTR records come from the first network that has the address", () => {
  const view = createView(sampleTable(), { networks: [front, back] });
  assert.deepEqual(view.pointers(parseAddress("10.2.0.1")), ["web.Back.End", "web"]);
  assert.deepEqual(view.pointers(parseAddress("fd02::1")), ["web.Back.End", "web"]);
  assert.deepEqual(view.pointers(parseAddress("10.4.0.1")), []);
});

test("a --link alias overrides a DNS name only for the container that defines the alias", () => {
  const table = sampleTable();
  const networks = [front, back];
  const links = [
    { alias: "Db", network: front.id, name: "Front-Only" },
    { alias: "web", network: back.id, name: "whole.front" },
    { alias: "gone", network: front.id, name: "nobody" },
    { alias: "elsewhere", network: hidden.id, name: "secret" },
    { alias: "bad..name", network: front.id, name: "web" },
    { alias: "whole", network: front.id, name: "bad..name" },
    { alias: "second", network: front.id, name: "db" },
  ];
  const view = createView(table, { networks, links });
  const cases: readonly (readonly [name: string, v4: readonly string[] | undefined, why: string])[] = [
    ["db", ["10.1.0.1"], "before the name in a later network"],
    ["db.front", ["10.1.0.1"], "scoped to the link's network"],
    ["db.back.end", ["10.2.0.3"], "scoped to another: the name there"],
    ["web", ["10.2.0.2"], "a link in a later network beats a name in an earlier one"],
    ["web.front", ["10.1.0.1"], "scoped away from the link"],
    ["gone", undefined, "a missing link target"],
    ["elsewhere", undefined, "a network that is not in the view"],
    ["front-only", ["10.1.0.1"], "other names are unaffected"],
    ["whole", ["10.1.0.2"], "a link with an invalid target is ignored"],
    ["second", undefined, "a link to a link"],
  ];
  for (const [name, v4, why] of cases) assert.deepEqual(lookup(view, name, 4), v4, `${name}: ${why}`);
  assert.deepEqual(lookup(view, "web", 6), [], "the shadowed name's addresses are hidden");
  assert.deepEqual(
    lookup(createView(table, { networks }), "db", 4),
    ["10.2.0.3"],
    "other sandboxes are unaffected",
  );
  table.withdraw(front.id, idOf(11));
  assert.deepEqual(
    lookup(view, "db", 4),
    ["10.2.0.3"],
    "falls back to the network's db while the link target is missing",
  );
  table.publish(front.id, idOf(31), { names: ["front-only"], addresses: addresses("10.1.0.9") });
  assert.deepEqual(lookup(view, "db", 4), ["10.1.0.9"], "follows the link target to a new endpoint");
});

test("an IPv4-only alias hides the IPv6 addresses of a container with the same name", () => {
  const links = addresses("192.0.2.1", "192.0.2.2").map((address) => ({ alias: "Web", address }));
  const view = createView(sampleTable(), {
    networks: [back],
    links: [...links, { alias: "six", address: parseAddress("fd09::1") }],
  });
  assert.deepEqual(lookup(view, "web", 4), ["192.0.2.1", "192.0.2.2"]);
  assert.deepEqual(lookup(view, "web", 6), []);
  assert.deepEqual(lookup(view, "web.back.end", 4), ["10.2.0.1"]);
  assert.deepEqual(lookup(view, "six", 6), ["fd09::1"]);
  assert.equal(lookup(view, "seven", 6), undefined);
});

test("a --link alias defined on several networks resolves on the container's first network", () => {
  const table = sampleTable();
  const links = [
    { alias: "x", network: back.id, name: "web" },
    { alias: "x", network: front.id, name: "web" },
  ];
  const view = createView(table, { networks: [front, back], links });
  assert.deepEqual(lookup(view, "x", 4), ["10.1.0.1"]);
  assert.deepEqual(lookup(view, "x", 6), ["fd02::1"], "the first link with an IPv6 address wins");
});

test("recognizes DNS names that end in an attached network's name", () => {
  const view = createView(sampleTable(), { networks: [front, back, { id: idOf(7), name: "bad..name" }] });
  for (const name of ["front", "x.front", "y.x.front", "back.end", "x.back.end"]) {
    assert.equal(view.underNetwork(name), true, name);
  }
  for (const name of ["end", "x.end", "xfront", "front.x", "x.bad..name", ""]) {
    assert.equal(view.underNetwork(name), false, name);
  }
});

test("resolves <name>.<network> when either part contains dots", async () => {
  const names = ["a", "b", "a.b", "b.a", "a.b.a"];
  const networks = names.map((name, i) => ({ id: idOf(i), name }));
  const entry = fc.record({ at: fc.nat(networks.length - 1), name: fc.constantFrom(...names) });
  await fc.assert(
    fc.property(
      fc.array(entry, { maxLength: 8 }),
      fc.shuffledSubarray(networks),
      fc.array(fc.constantFrom("a", "b"), { minLength: 1, maxLength: 5 }),
      (entries, visible, labels) => {
        const table = new NameTable();
        for (const [i, { at, name }] of entries.entries()) {
          table.publish(idOf(at), idOf(100 + i), { names: [name], addresses: addresses(`10.0.${at}.${i}`) });
        }
        const found = createView(table, { networks: visible }).addresses(labels.join("."), 4);
        assert.deepEqual(found, naiveLookup(table, visible, labels));
      },
    ),
    { numRuns: 500 },
  );
});

function naiveLookup(
  table: NameTable,
  visible: readonly { id: ReturnType<typeof idOf>; name: string }[],
  labels: readonly string[],
) {
  for (let cut = labels.length; cut > 0; cut--) {
    const [name, scope] = [labels.slice(0, cut).join("."), labels.slice(cut).join(".")];
    for (const network of visible) {
      if (scope !== "" && scope !== network.name) continue;
      const found = table.addresses(network.id, name, 4);
      if (found !== undefined) return found;
    }
  }
  return undefined;
}

test("a service name takes precedence over container names even if the service has no address", () => {
  const table = new NameTable();
  const asked = ["api", "api.end", "tasks.api", "tasks.api.end"];
  const names = [...asked, "API.", "free"];
  for (const { id } of [front, end])
    table.publish(id, idOf(11), { names, addresses: addresses("10.6.6.6", "fd66::6") });
  table.publish(end.id, idOf(21), { names: ["Api"], addresses: addresses("10.3.0.9"), isService: true });
  table.publish(end.id, idOf(22), { names: ["tasks.Api"], addresses: [], isService: true });
  const view = createView(table, {
    networks: [front, end],
    links: [{ alias: "api", network: front.id, name: "free" }],
  });
  const answers = (family: Family) => asked.map((name) => lookup(view, name, family));
  assert.deepEqual(answers(4), [["10.3.0.9"], ["10.3.0.9"], [], []]);
  assert.deepEqual(answers(6), [[], [], [], []]);

  assert.deepEqual(lookup(view, "free", 4), ["10.6.6.6"]);
  assert.deepEqual(lookup(view, "api.front", 4), ["10.6.6.6"], "the service is not on this network");
  assert.deepEqual(
    lookup(createView(table, { networks: [front] }), "api", 4),
    ["10.6.6.6"],
    "the sandbox is not on the service's network",
  );
  for (const service of [21, 22]) table.withdraw(end.id, idOf(service));
  assert.deepEqual(answers(4), Array(4).fill(["10.6.6.6"]));
});

test("prefers a service in the container's own stack regardless of network order", () => {
  const table = new NameTable();
  const serve = (number: number, stack: string, network: typeof front, ...vips: string[]) =>
    table.publish(network.id, idOf(number), {
      names: [`${stack}_db`, "db", `${stack}-only`],
      addresses: addresses(...vips),
      isService: true,
      stack,
    });
  serve(1, "blog", front, "10.1.0.1", "fd01::1");
  serve(2, "shop", front, "10.1.0.2");
  serve(3, "wiki", end, "10.3.0.3", "fd03::3");
  for (const networks of [
    [front, end],
    [end, front],
  ])
    for (const [stacks, name, family, expected] of [
      [["shop"], "db", 4, ["10.1.0.2"]],
      [["shop"], "db", 6, []],
      [["shop"], "db.front", 4, ["10.1.0.2"]],
      [["shop"], "db.end", 4, ["10.3.0.3"]],
      [["shop"], "blog_db", 4, ["10.1.0.1"]],
      [["shop"], "blog-only", 4, ["10.1.0.1"]],
      [["blog"], "db", 6, ["fd01::1"]],
      [["other", "wiki", "blog"], "db", 4, ["10.3.0.3"]],
      [[], "db.front", 4, ["10.1.0.1", "10.1.0.2"]],
    ] as const)
      assert.deepEqual(
        lookup(createView(table, { networks, stacks }), name, family),
        expected,
        `${stacks} ${name}`,
      );
  table.withdraw(front.id, idOf(2));
  assert.deepEqual(lookup(createView(table, { networks: [front], stacks: ["shop"] }), "db", 4), ["10.1.0.1"]);
});

test("a service name takes precedence over an alias from another Docker stack", () => {
  const table = new NameTable();
  const serve = (
    number: number,
    network: typeof front,
    names: string[],
    stack: string | undefined,
    ...vips: string[]
  ) =>
    table.publish(network.id, idOf(number), { names, addresses: addresses(...vips), isService: true, stack });
  serve(1, front, ["blog_db", "db"], "blog", "10.1.0.1", "fd01::1");
  serve(2, front, ["DB"], undefined, "10.1.0.2");
  serve(3, end, ["other", "db", "blog_db"], undefined, "10.3.0.3", "fd03::3");
  for (const [stacks, name, family, expected] of [
    [[], "db", 4, ["10.1.0.2"]],
    [[], "db", 6, []],
    [[], "db.front", 4, ["10.1.0.2"]],
    [[], "db.end", 4, ["10.3.0.3"]],
    [[], "blog_db", 6, ["fd01::1"]],
    [["shop"], "db", 4, ["10.1.0.2"]],
    [["blog"], "db", 4, ["10.1.0.1"]],
  ] as const)
    assert.deepEqual(
      lookup(createView(table, { networks: [end, front], stacks }), name, family),
      expected,
      `${stacks} ${name}`,
    );
  table.withdraw(front.id, idOf(2));
  assert.deepEqual(lookup(createView(table, { networks: [front] }), "db", 4), ["10.1.0.1"]);
});

test("a task's own address stays first when the other replicas are shuffled", () => {
  const table = new NameTable();
  const service = { names: ["db"], isService: true };
  table.publish(front.id, idOf(11), { ...service, addresses: addresses("10.1.0.100") });
  table.publish(front.id, idOf(12), {
    ...service,
    addresses: addresses("10.1.0.1", "10.1.0.2", "10.1.0.3", "fd01::1", "fd01::2"),
    stack: replicasOf("db"),
    isPrivate: true,
  });
  const endpoints = [{ network: front.id, addresses: addresses("10.1.0.2", "fd01::2") }];
  const view = createView(table, { networks: [front], task: { service: "db", endpoints } });
  for (const [type, expected] of [
    [recordType.A, ["10.1.0.2", "10.1.0.3", "10.1.0.1"]],
    [recordType.AAAA, ["fd01::2", "fd01::1"]],
  ] as const) {
    const answer = resolve({ name: "db", type, bytes: new Uint8Array() }, view, () => 0);
    assert.deepEqual(answer.kind === "answer" && answer.records.map(addressFromBytes), expected);
  }
});

test("a one-off task resolves its service's name to the service instead of itself", () => {
  const table = new NameTable();
  const service = { names: ["db"], isService: true };
  table.publish(front.id, idOf(11), { ...service, addresses: addresses("10.1.0.100") });
  table.publish(front.id, idOf(12), { ...service, addresses: [], stack: replicasOf("db"), isPrivate: true });
  const endpoints = [{ network: front.id, addresses: addresses("10.1.0.2") }];
  const view = createView(table, { networks: [front], task: { service: "db", isOneOff: true, endpoints } });
  assert.deepEqual(lookup(view, "db", 4), ["10.1.0.100"]);
});

test("a task resolves a name that its stack owns to the stack's service or to nothing", () => {
  const table = new NameTable();
  const other = { addresses: addresses("10.1.0.1", "fd01::1") };
  const names = ["db", "cache", "queue", "box", "engine", "fixed", "absent"];
  table.publish(ownedBy("shop"), idOf(10), { names, addresses: [] });
  table.publish(front.id, idOf(11), { ...other, names: ["live_db", "db"], isService: true, stack: "live" });
  table.publish(front.id, idOf(12), { ...other, names: ["cache", "queue"], isService: true });
  table.publish(front.id, idOf(13), { ...other, names: ["box", "free"] });
  const own = { isService: true, stack: "shop", addresses: addresses("10.2.0.1") };
  table.publish(hidden.id, idOf(14), { ...own, names: ["shop_db", "db"] });
  table.publish(end.id, idOf(15), { ...own, names: ["shop_cache", "cache"] });
  const config = {
    networks: [front, end],
    stacks: ["live"],
    engineNames: [{ name: "engine", ...other }],
    links: [{ alias: "fixed", address: parseAddress("192.0.2.1") }],
  };
  const view = createView(table, { ...config, task: { service: "shop_web", stack: "shop", endpoints: [] } });
  const both = (name: string) => [lookup(view, name, 4), lookup(view, name, 6)];
  for (const name of ["db", "queue", "box", "engine", "absent", "cache.front", "db.front.weft.internal"])
    assert.deepEqual(both(name), [[], []], name);
  for (const name of ["cache", "cache.end"]) assert.deepEqual(both(name), [["10.2.0.1"], []], name);
  for (const name of ["live_db", "free"]) assert.deepEqual(both(name), [["10.1.0.1"], ["fd01::1"]], name);
  assert.deepEqual(both("fixed"), [["192.0.2.1"], []]);
  assert.deepEqual(lookup(createView(table, config), "db", 4), ["10.1.0.1"], "a container that is no task");

  const guard = new SearchGuard({ search: ["corp.example"] }, () => 0);
  for (const name of ["absent", "absent.corp.example"]) {
    const question = { name, type: recordType.A, bytes: new Uint8Array() };
    const resolution = resolve(question, view, () => 0);
    assert.equal(guard.check(question, resolution, view), noData, `${name} is not forwarded`);
  }
});
