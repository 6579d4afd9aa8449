import { checkOf, type Engine, type EngineName, type Finding } from "../api/index.ts";

/** Engine major versions covered by the test suite. Running it on an unlisted version fails a test. */
const testedVersions: Readonly<Record<EngineName, readonly number[]>> = {
  docker: [20, 26, 28],
  podman: [4, 5],
};

/** Whether the test suite covers the major version of `version`, such as `28.5.2`. */
export function isTested(engine: EngineName, version: string): boolean {
  return testedVersions[engine].includes(Number.parseInt(version, 10));
}

/** Returns the `weft doctor` findings for an engine. */
export function engineFindings({ Name, Version, Tested, Problems }: Engine): readonly Finding[] {
  const check = checkOf("engine", Name);
  const problems = Problems.map(
    (Found): Finding => ({
      ...check,
      Level: "problem",
      Found,
      Advice: `see docs/guides/${Name}.md for the requirements`,
    }),
  );
  if (Version === "") return problems;
  const version: Finding = Tested
    ? { ...check, Level: "ok", Found: `version ${Version} (tested with weft)`, Advice: "" }
    : {
        ...check,
        Level: "warning",
        Found: `version ${Version} (not tested with weft)`,
        Advice: `it may still work. Tested major versions: ${testedVersions[Name].join(", ")}`,
      };
  return [version, ...problems];
}
