import { readFileSync } from "node:fs";
import path from "node:path";
import { repositoryFolder } from "../fixture-file.ts";

/** Matches a template placeholder such as `<!-- rules -->`. */
const call = /<!-- (.*?) -->/g;

/** Renders a template from this directory. Throws unless it uses each part exactly once. */
export function filledTemplate(name: string, parts: ReadonlyMap<string, string>): string {
  const file = `test/packet-path/${name}`;
  const called = new Set<string>();
  const page = readFileSync(path.join(repositoryFolder(), file), "utf8").replace(
    call,
    (_call, key: string) => {
      const part = parts.get(key);
      if (part === undefined || called.has(key)) throw new Error(`${file}: no other ${key}`);
      called.add(key);
      return part;
    },
  );
  const missing = [...parts.keys()].filter((key) => !called.has(key));
  if (missing.length > 0) throw new Error(`${file} has no ${missing.join(", no ")}`);
  return page;
}
