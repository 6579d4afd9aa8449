// A node:test reporter that prints progress, failures and a summary. Output of the tests themselves is shown only for
// files that fail.
import { relative } from "node:path";
import { inspect } from "node:util";

const testsPerProgressLine = 250;
const maxOutputLength = 10_000;

export default async function* report(events) {
  const failures = [];
  const output = new Map();
  let passed = 0;
  let skipped = 0;
  const totals = () =>
    `${passed} passed, ${failures.length} failed, ${skipped} skipped in ${Math.round(process.uptime())} s\n`;

  for await (const { type, data } of events) {
    if (type === "test:stdout" || type === "test:stderr") {
      const file = sourceOf(data.file);
      output.set(file, ((output.get(file) ?? "") + data.message).slice(-maxOutputLength));
    } else if (type === "test:diagnostic" && data.file !== undefined) {
      yield `ℹ ${data.message}\n`;
    } else if (type === "test:pass" && data.details.type !== "suite") {
      if (data.skip !== undefined) skipped++;
      else if (++passed % testsPerProgressLine === 0) yield `… ${totals()}`;
    } else if (type === "test:fail" && data.details.error.failureType !== "subtestsFailed") {
      const { error } = data.details;
      const file = sourceOf(data.file);
      const title = `✖ ${file}: ${data.name}\n`;
      failures.push(title);
      yield `\n${title}${inspect(error.cause ?? error)}\n${output.get(file) ?? ""}\n`;
      output.delete(file);
    }
  }
  yield `\n${failures.join("")}${totals()}`;
}

function sourceOf(file = ".") {
  return relative(".", file.replace("file://", ""));
}
