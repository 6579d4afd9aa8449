// API filters and checks used by the CLI. Load this file with `import()`, because it pulls in zod.
// Importing the API's index.ts directly would also load the native modules.

export { bundleParts, filterBy, identityKeys, programFindings, runChecks } from "../../api/index.ts";
