import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { linkGroup } from "../../src/linux/kernel/marks.ts";

test("the unit sets no restriction that containers would inherit", () => {
  const inherited =
    /^(CapabilityBoundingSet|NoNewPrivileges|SecureBits|Limit(MEMLOCK|NICE|RTPRIO)|(Private|Protect|Restrict|SystemCall)\w+)=/m;
  assert.doesNotMatch(readFileSync("packaging/systemd/weft.service", "utf8"), inherited);
});

test("the udev rule matches weft's link group", () => {
  const rules = readFileSync("packaging/network/70-weft.rules", "utf8");
  assert.ok(rules.includes(`ATTR{netdev_group}=="${linkGroup}"`));
});
