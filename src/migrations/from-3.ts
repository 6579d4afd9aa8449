import type { FormatMigration } from "./migration.ts";

/** Format 4 has the same records as 1.0.0-rc.2. */
export const from3: FormatMigration = { from: 3, host() {}, cluster() {}, replica() {} };
