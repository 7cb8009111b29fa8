/** Paths on a grid of 24 × 24. */
const PATHS = {
  overview: "M4 4h7v9H4zM15 4h5v5h-5zM15 13h5v7h-5zM4 17h7v3H4z",
  keys: "M4 16a4 4 0 1 0 8 0a4 4 0 1 0-8 0M11 13l9-9M16 8l3 3",
  watch: "M2 12q4-7 10-7t10 7q-4 7-10 7T2 12M9 12a3 3 0 1 0 6 0a3 3 0 1 0-6 0",
  leases: "M4 13a8 8 0 1 0 16 0a8 8 0 1 0-16 0M12 9v4l3 2M10 2h4",
  locks: "M5 11h14v10H5zM8 11V7a4 4 0 0 1 8 0v4",
  services: "M9 3h6v5H9zM3 16h6v5H3zM15 16h6v5h-6zM12 8v4M6 16v-4h12v4",
  access: "M8 8a4 4 0 1 0 8 0a4 4 0 1 0-8 0M4 21q1-6 8-6t8 6",
  operations: "M4 6h16M4 12h16M4 18h16M9 4v4M16 10v4M8 16v4",
  insight: "M3 12h4l3-8 4 16 3-8h4",
  chevron: "M9 6l6 6-6 6",
  folder: "M3 5h6l2 3h10v11H3z",
  file: "M6 3h8l4 4v14H6zM9 12h6M9 16h6",
  warning: "M12 3l10 18H2zM12 10v5M12 18v.1",
  scissors: "M3 6a3 3 0 1 0 6 0a3 3 0 1 0-6 0M3 18a3 3 0 1 0 6 0a3 3 0 1 0-6 0M8 8l13 11M8 16L21 5",
  theme: "M20 14A8 8 0 1 1 10 4a7 7 0 0 0 10 10",
} as const;

export type IconName = keyof typeof PATHS;

export function Icon({ name }: { name: IconName }) {
  return (
    <svg class={`icon ${name}-icon`} viewBox="0 0 24 24" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
