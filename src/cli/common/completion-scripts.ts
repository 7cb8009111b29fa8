/** What can follow a command on the command line. */
export interface Completions {
  /** The command with the groups above it, separated by `/`: `skeinctl/endpoint`. */
  readonly path: string;
  readonly commands: readonly string[];
  /** Flags with their dashes. */
  readonly flags: readonly string[];
}

/**
 * All scripts work in the same way. They go through the words that were typed, and follow those
 * that are commands; others are flags, values or arguments. Then they offer what can come next.
 */
const words = (list: readonly string[]): string => list.join(" ");
const below = (nodes: readonly Completions[]): readonly string[] =>
  nodes.slice(1).map((p) => p.path);

/** The completion script for bash. */
export function bashScript(name: string, nodes: readonly Completions[]): string {
  const cases = nodes.map(
    ({ path, commands, flags }) =>
      `    ${path}) commands='${words(commands)}' flags='${words(flags)}' ;;\n`,
  );
  return `# Completion of ${name} for bash: source <(${name} completion bash)
_${name}() {
  local place=${name} word commands flags
  for word in "\${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
    case $place/$word in
    ${below(nodes).join("|")}) place=$place/$word ;;
    esac
  done
  case $place in
${cases.join("")}  esac
  [[ $2 == -* ]] && commands=$flags
  COMPREPLY=($(compgen -W "$commands" -- "$2"))
}
complete -o default -F _${name} ${name}
`;
}

/** The completion script for zsh. */
export function zshScript(name: string, nodes: readonly Completions[]): string {
  const cases = nodes.map(
    ({ path, commands, flags }) =>
      `    ${path}) commands=(${words(commands)}) flags=(${words(flags)}) ;;\n`,
  );
  return `#compdef ${name}
# Completion of ${name} for zsh: source <(${name} completion zsh)
_${name}() {
  local place=${name} word
  local -a commands flags
  for word in "\${(@)words[2,CURRENT-1]}"; do
    case $place/$word in
    ${below(nodes).join("|")}) place=$place/$word ;;
    esac
  done
  case $place in
${cases.join("")}  esac
  if [[ $PREFIX == -* ]]; then
    compadd -- $flags
  elif (( $#commands )); then
    compadd -- $commands
  else
    _files
  fi
}
compdef _${name} ${name}
`;
}

/** The completion script for fish. */
export function fishScript(name: string, nodes: readonly Completions[]): string {
  const cases = nodes.map(
    ({ path, commands, flags }) =>
      `    case ${path}\n` +
      `      string match -q -- '-*' (commandline -ct); and printf '%s\\n' ${words(flags)}\n` +
      (commands.length === 0 ? "" : `      printf '%s\\n' ${words(commands)}\n`),
  );
  return `# Completion of ${name} for fish: ${name} completion fish | source
function __${name}_words
  set -l place ${name}
  for word in (commandline -opc)[2..]
    contains -- $place/$word ${words(below(nodes))}; and set place $place/$word
  end
  switch $place
${cases.join("")}  end
end
complete -c ${name} -f -a '(__${name}_words)'
`;
}

/** The completion script for PowerShell. */
export function powershellScript(name: string, nodes: readonly Completions[]): string {
  const list = (all: readonly string[]): string => `@(${all.map((each) => `'${each}'`).join(",")})`;
  const entries = nodes.map(
    ({ path, commands, flags }) => `    '${path}' = ${list(commands)}, ${list(flags)}\n`,
  );
  return `# Completion of ${name} for PowerShell:
# ${name} completion powershell | Out-String | Invoke-Expression
Register-ArgumentCompleter -Native -CommandName ${name} -ScriptBlock {
  param($typed, $line, $cursor)
  $places = @{
${entries.join("")}  }
  $place = '${name}'
  foreach ($word in $line.CommandElements | Select-Object -Skip 1) {
    if ($places.ContainsKey("$place/$word")) { $place = "$place/$word" }
  }
  $places[$place][[int]$typed.StartsWith('-')] | Where-Object { $_ -like "$typed*" }
}
`;
}
