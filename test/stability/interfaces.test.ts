import assert from "node:assert/strict";
import { test } from "node:test";
import { readFixture } from "../support/fixture-file.ts";
import { breakingChanges } from "./breaking-changes.ts";
import { httpSurface } from "./http-surface.ts";
import { librarySurfaces } from "./library-surface.ts";

const surfaces = { http: httpSurface(), ...librarySurfaces() };

for (const [name, surface] of Object.entries(surfaces))
  test(`the ${name} interface is compatible with its baseline`, () => {
    const changes = breakingChanges(JSON.parse(readFixture(`stability/${name}.json`)), surface);
    assert.ok(
      changes.length === 0,
      `breaking changes (see "Stable interfaces" in CONTRIBUTING.md):\n${changes.join("\n")}`,
    );
  });

for (const [name, from, to, expected] of [
  ["http", '"GET /v1/networks"', '"GET /v1/nets"', /^GET \/v1\/networks was removed$/],
  ["http", '"201"', '"200"', /result\.201 was removed/],
  ["http", '"force"', '"forced"', /force was removed/],
  ["http", '"KernelVersion"', '"Kernel"', /KernelVersion was removed/],
  ["http", '"required":["Name"]', '"required":["Name","Owner"]', /body.*Owner is now required/],
  ["http", '"default":false', '"default":true', /has a different default/],
  ["http", /"maxLength":\d+/g, '"maxLength":1', /has a stricter maxLength/],
  ["http", '"minimum":0', '"minimum":1', /has a stricter minimum/],
  ["http", '"pattern":"', '"pattern":"x', /has a stricter pattern/],
  ["library", '"createSandbox"', '"addSandbox"', /createSandbox was removed/],
  ["client", '"EnableIPv6"', '"IPv6"', /EnableIPv6 was removed/],
] as const)
  test(`detects that ${from} became ${to} in the ${name} interface`, () => {
    const changed = JSON.parse(JSON.stringify(surfaces[name]).replaceAll(from, to));
    assert.match(breakingChanges(surfaces[name], changed).join("\n"), expected);
  });

test("the library's stable interface excludes stored records, the launcher and drivers", () => {
  const promised = JSON.stringify(surfaces.library).match(
    /"(\w+Record|Launcher|Driver|NativeDriver|IpamDriver|extraDrivers|\w+Object|(Network|Sandbox)\.info)"/g,
  );
  assert.equal(promised, null);
});

test("the library does not expose the daemon's internals", () => {
  const exposed = JSON.stringify(surfaces.library).match(
    /"(assemble|openDeps|ControllerDeps|CnmContext|Kernel|TcPrograms)"/g,
  );
  assert.equal(exposed, null);
});
