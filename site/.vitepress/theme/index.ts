import "./style.css";

// oxlint-disable-next-line import/no-default-export -- VitePress requires it.
export { default } from "vitepress/theme";
