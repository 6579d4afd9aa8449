// What commands need of the API besides its client. They load this file by `import()`, because it brings zod. Loading the API's own
// index.ts would bring the native modules too.

export { Finding, filterBy, identityKeys } from "../api/index.ts";
