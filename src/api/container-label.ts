/** Label that links a sandbox to its container ID in an external engine. */
export const containerLabel = "engine.container-id";
