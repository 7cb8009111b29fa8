/** Turns what a program has written to a terminal into a web page that looks like the terminal. */

const CSI = "\u001b[";
/** The CSS for each parameter of the escape sequence "select graphic rendition" (ECMA-48). */
const STYLES: Readonly<Record<string, string>> = {
  1: "font-weight: bold",
  2: "opacity: 0.6",
  31: "color: #ff7b72",
  32: "color: #56d364",
  33: "color: #e3b341",
  34: "color: #58a6ff",
  36: "color: #76e3ea",
  90: "color: #8b949e",
};
const SCREEN_STYLE = `margin: 0; padding: 12px 16px; border-radius: 6px; background: #161b22;
  color: #e6edf3; font: 12px/15px 'DejaVu Sans Mono', monospace`;

function lineToHtml(line: string): string {
  // A progress indicator erases its line, so only the text after the last erasure stays.
  const visible = line.split(`${CSI}K`).at(-1)!.replaceAll("\r", "");
  const [plain, ...styled] = visible.replaceAll("&", "&amp;").replaceAll("<", "&lt;").split(CSI);
  const spans = styled.map((part) => {
    const end = part.indexOf("m");
    const parameters = part.slice(0, end).split(";");
    const style = parameters.map((parameter) => STYLES[parameter] ?? "").join(";");
    return `<span style="${style}">${part.slice(end + 1)}</span>`;
  });
  return plain + spans.join("");
}

/** The page has one `pre` element, with the command and its whole output. */
export function terminalPage(command: string, output: string): string {
  const lines = [`$ ${command}`, ...output.trimEnd().split("\n")].map(lineToHtml);
  return `<body style="margin: 0"><pre style="${SCREEN_STYLE}">${lines.join("\n")}</pre></body>`;
}
