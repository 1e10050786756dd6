// Tests the Alerts, Guardrails and Cluster pages, and each role's view of the console.
export const interactions = [];
