import assert from "node:assert/strict";
import { suite, test } from "node:test";
import {
  controllerOptions,
  defaultConfig,
  parseConfig,
  predefinedNetworks,
  readConfig,
} from "../../src/daemon/config.ts";

suite("daemon configuration", () => {
  test("accepts Docker's daemon.json keys", () => {
    const config = parseConfig(
      JSON.stringify({
        "default-address-pools": [{ base: "10.200.0.0/16", size: 24 }],
        bip: "172.30.0.1/24",
        "fixed-cidr": "172.30.0.128/25",
        mtu: 1400,
        dns: ["192.0.2.53"],
        icc: false,
        "log-level": "debug",
      }),
      "file",
    );
    assert.deepEqual(controllerOptions(config).defaultAddressPools, [{ base: "10.200.0.0/16", size: 24 }]);
    assert.deepEqual(predefinedNetworks(config), {
      bridge: {
        bip: "172.30.0.1/24",
        "fixed-cidr": "172.30.0.128/25",
        mtu: 1400,
        icc: false,
        ipv6: false,
        "ip-masq": true,
      },
    });
  });

  test("can disable the default bridge network", () => {
    assert.deepEqual(predefinedNetworks({ ...defaultConfig, bridge: "none" }), { bridge: "none" });
  });

  const invalid: readonly (readonly [why: string, text: string, words: RegExp])[] = [
    ["invalid JSON", "{", /^file is not valid JSON: /],
    ["an array instead of an object", "[]", /^file: .*expected object/],
    ["an unknown key", '{"iptables": true}', /^file: unknown key "iptables"$/],
    ["an unknown nested key", '{"log-opts": {"tag": "x"}}', /^file: unknown key "tag" in log-opts$/],
    ["an invalid address", '{"dns": ["8.8.8"]}', /^file: dns\.0: must be an IPv4 or IPv6 address$/],
    ["an invalid subnet", '{"fixed-cidr": "10.0.0.1"}', /^file: fixed-cidr: must be a subnet/],
    [
      "a bridge address without a prefix length",
      '{"bip": "172.30.0.1"}',
      /^file: bip: must be an address in CIDR notation/,
    ],
    [
      "a pool without a size",
      '{"default-address-pools": [{"base": "10.0.0.0/8"}]}',
      /default-address-pools\.0\.size/,
    ],
    ["an unknown log level", '{"log-level": "loud"}', /^file: log-level: /],
    [
      "an out-of-range port",
      '{"metrics-addr": "127.0.0.1:65536"}',
      /metrics-addr: port must be at most 65535/,
    ],
    [
      "a wildcard metrics address",
      '{"metrics-addr": "0.0.0.0:9323"}',
      /metrics-addr: must be 127\.0\.0\.1:PORT/,
    ],
    [
      "a path as a credential helper",
      '{"weft-credential-helpers": {"a.io": "x/../../sh"}}',
      /a\.io: must be the NAME/,
    ],
    [
      "a credential helper for a wildcard",
      '{"weft-credential-helpers": {"*.io": "x"}}',
      /must be a registry's HOST/,
    ],
    [
      "a credential helper for a repository",
      '{"weft-credential-helpers": {"a.io/b": "x"}}',
      /must be a registry's HOST/,
    ],
    ["a non-numeric size", '{"log-opts": {"max-size": "ten"}}', /log-opts\.max-size: must be a size/],
  ];
  for (const [why, text, pattern] of invalid)
    test(`rejects ${why}`, () =>
      assert.throws(() => parseConfig(text, "file"), { code: "INVALID_CONFIG", message: pattern }));

  test("includes the path of a missing config file in the error", () => {
    assert.throws(() => readConfig("/nowhere/weft.json"), {
      code: "INVALID_CONFIG",
      message: /cannot read \/nowhere\/weft\.json: ENOENT/,
    });
  });
});
