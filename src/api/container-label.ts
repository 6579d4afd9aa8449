/** The label of a sandbox with the engine's id of its container. */
export const containerLabel = "engine.container-id";
