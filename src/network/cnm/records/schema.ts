import type { Schema } from "../../../core/store/index.ts";

/** The storage format version. Once released, any change needs a version bump and a migration. */
export const schema: Schema = { version: 3, migrations: [] };
