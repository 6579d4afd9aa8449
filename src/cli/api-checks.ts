// API schemas and filters used by CLI commands. Load this file with `import()`, because it pulls in zod.
// Importing the API's index.ts directly would also load the native modules.

export { Finding, filterBy, identityKeys } from "../api/index.ts";
