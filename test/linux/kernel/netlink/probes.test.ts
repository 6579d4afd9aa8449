import assert from "node:assert/strict";
import { test } from "node:test";
import { parseAddress } from "../../../../src/core/index.ts";
import {
  genetlink,
  type NetlinkRequest,
  NLM_F_ACK,
  NLM_F_REQUEST,
  xfrm,
} from "../../../../src/linux/kernel/netlink/index.ts";
import { readFixture } from "../../../support/fixture-file.ts";
import { type RequestFixture, requestBytes } from "./rtnetlink/canonical.ts";

const key = Buffer.from(`${"0123456789abcdef".repeat(4)}a1b2c3d4`, "hex");
const state = { spi: 0x1234, reqid: 7 };
const hosts = { source: parseAddress("192.0.2.1"), destination: parseAddress("192.0.2.2") };
const hosts6 = { source: parseAddress("fd00::1"), destination: parseAddress("fd00::2") };
const packets = { port: 4789, mark: 0x8000000 };

/** The equivalent weft request for each command in the probes.json fixture, in order. */
const ours: readonly NetlinkRequest[] = [
  genetlink.getFamily("nl80211"),
  xfrm.addState({ ...state, ...hosts, key }),
  xfrm.addState({ ...state, ...hosts6, key }),
  xfrm.addPolicy({ ...state, ...hosts, ...packets }),
  xfrm.replacePolicy({ ...state, ...hosts6, ...packets }),
  xfrm.deletePolicy({ ...hosts, ...packets }),
];

/** Normalizes a hex-encoded request by dropping its length, padding, and REQUEST and ACK flags. */
function comparable(hex: string): string {
  const flags = Number.parseInt(hex.slice(12, 14), 16) & ~(NLM_F_REQUEST | NLM_F_ACK);
  const body = hex.slice(16).replace(/(00)*$/, "");
  return `${hex.slice(8, 12)} ${flags} ${hex.slice(14, 16)} ${body}`;
}

test("XFRM and generic netlink requests match those sent by ip and genl", () => {
  const captured = JSON.parse(readFixture("probes.json")) as RequestFixture[]; // written by capture-probes.mjs
  assert.equal(captured.length, ours.length);
  for (const [i, { command, request }] of captured.entries()) {
    const own = ours[i];
    assert.ok(own !== undefined);
    assert.equal(comparable(requestBytes(own).toString("hex")), comparable(request), command);
  }
});
