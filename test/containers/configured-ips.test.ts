import assert from "node:assert/strict";
import { test } from "node:test";
import { configuredIps } from "../../src/containers/index.ts";

for (const [options, addresses] of [
  [{ Dns: null, ExtraHosts: null }, []],
  [{ Dns: ["10.0.0.2", "FD00::0053", "fe80::1%eth0"] }, ["10.0.0.2", "fd00::53"]],
  [{ ExtraHosts: ["a:10.0.0.5", "b=10.0.0.6", "c:host-gateway", "d", ""] }, ["10.0.0.5", "10.0.0.6"]],
  [{ ExtraHosts: ["a:fd00::5", "b=[fd00::6]", "c:[fd00::7]"] }, ["fd00::5", "fd00::6", "fd00::7"]],
] as const)
  test(`extracts IP addresses from ${JSON.stringify(options)}`, () =>
    assert.deepEqual(configuredIps(options), addresses));
