import assert from "node:assert/strict";
import { test } from "node:test";
import {
  createCa,
  createJoinToken,
  parseJoinToken,
  roleOfToken,
} from "../../../src/cluster/certificates/index.ts";
import { newId, systemRandom } from "../../../src/core/index.ts";
import { seededRandom } from "../../network/cnm/deterministic.ts";

const { certificate } = await createCa(newId(systemRandom));
const token = createJoinToken(certificate, 4789, systemRandom);
const { secret } = parseJoinToken(token);

test("pads join tokens to 89 characters, keeping leading zeros", () => {
  assert.equal(token.length, 89);
  const zero = createJoinToken(certificate, 4789, { bytes: (length) => new Uint8Array(length) });
  assert.equal(parseJoinToken(zero).secret, "0".repeat(25));
});

test("encodes the cluster's data path port in the join token", () => {
  for (const port of [1024, 49_151])
    assert.equal(parseJoinToken(createJoinToken(certificate, port, systemRandom)).dataPort, port);
});

test("rejects a malformed join token without leaking its secret", () => {
  const cases = [
    ["", /must start with WEFT-1-/],
    [token.replace("WEFT", "SWMTKN"), /must start with WEFT-1-/],
    [token.replace("WEFT-1", "WEFT-2"), /version 2\. Upgrade weft/],
    [token.slice(0, -1), /got 88 characters, expected 89/],
    [`${token}\n`, /got 90 characters, expected 89/],
    [token.toUpperCase(), /or invalid character/],
  ] as const;
  for (const [text, message] of cases)
    assert.throws(
      () => parseJoinToken(text),
      (error: Error) => {
        assert.match(error.message, message);
        return !error.message.includes(secret.slice(0, 8));
      },
    );
});

test("maps a join token to its role and rejects a rotated token", () => {
  const random = seededRandom("tokens");
  const tokens = {
    manager: createJoinToken(certificate, 4789, random),
    worker: createJoinToken(certificate, 4789, random),
  };
  assert.equal(roleOfToken(tokens.manager, tokens), "manager");
  assert.equal(roleOfToken(tokens.worker, tokens), "worker");
  assert.throws(() => roleOfToken(token, tokens), { code: "JOIN_TOKEN_REJECTED" });
});
