import type { Schema } from "../../store/index.ts";

/** The version of the records' format. After a release, every change of the format needs a new version and a migration. */
export const schema: Schema = { version: 3, migrations: [] };
