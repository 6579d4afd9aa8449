import { readFileSync } from "node:fs";
import path from "node:path";
import { repositoryDir } from "../../support/fixture-file.ts";

/** Matches a template placeholder such as `<!-- rules -->`. */
const placeholder = /<!-- (.*?) -->/g;

/** Fills in a Markdown template's placeholders. Throws unless each key of `parts` is used once. */
export function renderTemplate(name: string, parts: ReadonlyMap<string, string>): string {
  const file = `test/docs/packet-path/${name}`;
  const used = new Set<string>();
  const page = readFileSync(path.join(repositoryDir(), file), "utf8").replace(
    placeholder,
    (_match, key: string) => {
      const part = parts.get(key);
      if (part === undefined || used.has(key)) throw new Error(`${file}: unknown or duplicate key ${key}`);
      used.add(key);
      return part;
    },
  );
  const missing = [...parts.keys()].filter((key) => !used.has(key));
  if (missing.length > 0) throw new Error(`${file} has no ${missing.join(", no ")}`);
  return page;
}
