import assert from "node:assert/strict";
import { suite, test } from "node:test";
import { filterBy, hasLabel, identityKeys, parseFlag, parsePorts } from "../../src/api/listing-filters.ts";

interface Thing {
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
}

const things: readonly Thing[] = [
  { name: "web", labels: { tier: "front", eu: "" } },
  { name: "db", labels: { tier: "back", eu: "" } },
  { name: "cache", labels: {} },
];
const keys = {
  name: ({ name }: Thing, value: string) => name.includes(value),
  label: ({ labels }: Thing, value: string) => hasLabel(labels, value),
};
const found = (filters: Record<string, string[]>) =>
  things.filter(filterBy(filters, keys)).map(({ name }) => name);

suite("list filters", () => {
  test("matches everything when no filters are given", () =>
    assert.deepEqual(found({}), ["web", "db", "cache"]));
  test("matches any of the values given for one filter key", () =>
    assert.deepEqual(found({ name: ["we", "ca"] }), ["web", "cache"]));
  test("requires filters with different keys to all match", () =>
    assert.deepEqual(found({ name: ["b"], label: ["tier=back"] }), ["db"]));
  test("requires every label filter to match", () =>
    assert.deepEqual(found({ label: ["eu", "tier=front"] }), ["web"]));
  test("excludes items that match a negated filter", () => {
    assert.deepEqual(found({ "label!": ["tier=front"] }), ["db", "cache"]);
    assert.deepEqual(found({ "label!": ["tier=front", "tier=back"] }), ["cache"]);
    assert.deepEqual(found({ "name!": ["web"], label: ["eu"] }), ["db"]);
    assert.throws(() => found({ "color!": ["x"] }), /invalid filter "color!": must be one of name, label/);
  });
  test("matches a label by key alone", () => assert.deepEqual(found({ label: ["eu"] }), ["web", "db"]));
  test("matches a label with an empty value", () =>
    assert.deepEqual(found({ label: ["eu="] }), ["web", "db"]));
  test("doesn't treat Object.prototype properties as labels", () =>
    assert.deepEqual(found({ label: ["constructor"] }), []));
  test("rejects an unknown filter key and lists the valid ones", () => {
    for (const key of ["color", "constructor"])
      assert.throws(() => found({ [key]: ["x"] }), {
        code: "INVALID_OPTION",
        message: `invalid filter "${key}": must be one of name, label`,
      });
  });
  test("rejects an invalid filter value before filtering any items", () => {
    const read = (value: string) => {
      if (value === "bad") throw new RangeError(value);
      return ({ name }: Thing) => name === value;
    };
    assert.deepEqual(
      things.filter(filterBy({ is: ["db", "web"] }, { is: { read } })).map(({ name }) => name),
      ["web", "db"],
    );
    assert.throws(() => filterBy({ is: ["bad"] }, { is: { read } }), RangeError);
  });
  test("treats name and ID filters as regular expressions, like Docker", () => {
    const named = (filters: Record<string, string[]>) =>
      ["front", "frontier", "a.front", "Front"].filter((name) =>
        filterBy(filters, identityKeys)({ id: "b93f0a", name }),
      );
    for (const [value, names] of [
      ["front", ["front", "frontier", "a.front"]],
      ["^front$", ["front"]],
      ["^/front$", ["front"]],
      ["(?i)^front$", ["front", "Front"]],
      ["a\\.|ier", ["frontier", "a.front"]],
    ] as const)
      assert.deepEqual(named({ name: [value] }), names, value);
    for (const [value, isFound] of [
      ["b9", true],
      ["^b9", true],
      ["3f", false],
      ["b9|3f", true],
    ] as const)
      assert.equal(named({ id: [value] }).length > 0, isFound, value);
    assert.throws(() => named({ name: ["web("] }), {
      code: "INVALID_OPTION",
      message: "invalid filter name=web(: must be a regular expression, such as ^web$",
    });
  });
  test("matches a port or port range, defaulting to TCP", () => {
    const ports = [
      { port: 80, protocol: "tcp" },
      { port: 53, protocol: "udp" },
    ] as const;
    for (const [value, has] of [
      ["80", true],
      ["80/tcp", true],
      ["80/udp", false],
      ["53", false],
      ["53/udp", true],
      ["79-81", true],
      ["81-90", false],
      ["50-60/UDP", true],
    ] as const)
      assert.equal(parsePorts("publish", value)(ports), has, value);
    for (const value of ["", "x", "0", "70000", "90-80", "80:80", "80/foo", "-1"])
      assert.throws(() => parsePorts("expose", value), {
        code: "INVALID_OPTION",
        message: `invalid filter expose=${value}: must be PORT[-PORT][/PROTOCOL], such as 80 or 8080-8090/udp`,
      });
  });
  test("parses boolean filter values", () => {
    assert.equal(parseFlag("dangling", "1"), true);
    assert.equal(parseFlag("dangling", "false"), false);
    assert.throws(() => parseFlag("dangling", "yes"), /invalid filter dangling=yes/);
  });
});
