import assert from "node:assert/strict";
import { test } from "node:test";
import { bodyOf, summaryOf } from "../../../src/diagnostics/notifications/message.ts";
import { sampleProblem } from "../../api/fake-service.ts";

const bodyFor = (...problems) =>
  bodyOf({ id: "1", event: "problem", time: 0, problems: problems.map(summaryOf), more: 0 }, "east");

test("has the text for Slack and Mattermost, the content for Discord, and fields for scripts", () => {
  const text = "```\nPROBLEM  east: disk: low space\nFor details, run weft status on east\n```";
  const since = "2100-01-01T00:00:00.000Z";
  assert.deepEqual(JSON.parse(bodyFor(sampleProblem("disk/low-space", "/srv"))), {
    text,
    content: text,
    allowed_mentions: { parse: [] },
    weft: {
      ...{ id: "1", event: "problem", time: "1970-01-01T00:00:00.000Z", manager: "east", more: 0 },
      problems: [
        { title: "east: disk: low space", reason: "disk/low-space", subject: "/srv", nodes: ["east"], since },
      ],
    },
  });
});

test("sends none of a problem's text, which can quote a variable or a log", () => {
  const Args = { message: "canary", logLine: "canary", error: "canary", destination: "canary" };
  for (const reason of [
    "container/crash-loop",
    "cluster-node-state/not-ready",
    "node-unchecked/no-response",
    "deploy/failed",
  ])
    assert.doesNotMatch(
      bodyFor(sampleProblem(reason, "web", { Found: "canary", Advice: "canary", Args })),
      /canary/,
    );
});

test("a name can't end the code block or mention anyone", () => {
  const { text } = JSON.parse(
    bodyFor(sampleProblem("container/unhealthy", "```\n@everyone <!channel> [a](b) *c*")),
  );
  assert.doesNotMatch(text.slice(4, -4), /[`@<>[\]*]/);
  assert.equal(text.split("\n").length, 4);
});

test("fits Discord's 2,000 characters", () => {
  const { content } = JSON.parse(
    bodyFor(...Array(50).fill(sampleProblem("container/unhealthy", "x".repeat(5000)))),
  );
  assert.ok(content.length < 2000);
  assert.match(content, /\nand 40 more\n/);
});
