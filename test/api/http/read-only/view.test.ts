import assert from "node:assert/strict";
import { test } from "node:test";
import { show, showAll } from "../../../../src/api/http/read-only/view.ts";
import { privateText } from "../../../../src/core/index.ts";

test("hides the strings that are not listed, at any depth, and keeps the shape", () => {
  const value = {
    Name: "web",
    Token: "canary",
    Empty: "",
    Args: ["a", "b"],
    Nested: { Name: "canary", Port: 80, IsSet: true, Code: null },
  };
  assert.deepEqual(show("Name")([value]), [
    {
      Name: "web",
      Token: "(hidden)",
      Empty: "",
      Args: ["(hidden)"],
      Nested: { Name: "(hidden)", Port: 80, IsSet: true, Code: null },
    },
  ]);
});

test("hides a field whose type has changed since it was listed", () => {
  const view = show("Name", { Spec: show("Name") });
  assert.deepEqual(view({ Name: { Full: "canary" }, Spec: "canary" }), {
    Name: { Full: "(hidden)" },
    Spec: "(hidden)",
  });
});

test("removes private text from the strings that it shows", () => {
  const message = `failed: ${privateText("canary")}`;
  assert.deepEqual(show("Problems", { Args: showAll })({ Problems: [message], Args: { any: [message] } }), {
    Problems: ["failed: (hidden)"],
    Args: { any: ["failed: (hidden)"] },
  });
});
