import assert from "node:assert/strict";
import { suite, test } from "node:test";
import {
  capabilitiesOf,
  capabilityNames,
  defaultCapabilities,
} from "../../../src/containers/runtime/capabilities.ts";

suite("container capabilities", () => {
  const bits = (init: Parameters<typeof capabilitiesOf>[0], own = capabilityNames) =>
    capabilitiesOf(init, own)
      .reduce((sum, name) => sum | (1n << BigInt(capabilityNames.indexOf(name))), 0n)
      .toString(16);

  test("grants the same default capabilities as Docker", () => {
    assert.equal(bits({}), "a80425fb");
  });

  test("follows Docker's rules for --cap-add and --cap-drop", () => {
    assert.equal(bits({ add: ["net_admin"] }), "a80435fb");
    assert.equal(bits({ add: ["CAP_NET_ADMIN"], drop: ["CHOWN"] }), "a80435fa");
    assert.equal(bits({ add: ["CHOWN"], drop: ["CHOWN"] }), "a80425fb");
    assert.equal(bits({ drop: ["ALL"] }), "0");
    assert.equal(bits({ add: ["Cap_Sys_Time"], drop: ["all"] }), "2000000");
    assert.equal(bits({ add: ["ALL"] }), "1ffffffffff");
    assert.equal(bits({ add: ["ALL"], drop: ["CHOWN"] }), "1fffffffffe");
    assert.equal(bits({ add: ["ALL"], drop: ["ALL"] }), "1ffffffffff");
  });

  test("rejects unknown capability names", () => {
    for (const [init, message] of [
      [{ add: ["net"] }, 'invalid CapAdd: unknown capability: "CAP_NET"'],
      [{ drop: ["CAP_ROOT"] }, 'invalid CapDrop: unknown capability: "CAP_ROOT"'],
      [{ drop: [""] }, 'invalid CapDrop: unknown capability: "CAP_"'],
    ] as const) {
      assert.throws(() => capabilitiesOf(init), { code: "INVALID_CAPABILITY", message });
    }
  });

  test("never grants a capability that the daemon does not have", () => {
    const own = defaultCapabilities.filter((name) => name !== "MKNOD");
    assert.ok(!capabilitiesOf({}, own).includes("MKNOD"));
    assert.throws(() => capabilitiesOf({ add: ["NET_ADMIN"] }, own), {
      code: "INVALID_CAPABILITY",
      message: "cannot add CAP_NET_ADMIN: the weft daemon does not have this capability",
    });
  });
});
