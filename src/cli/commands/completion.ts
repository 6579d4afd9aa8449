import { Argument, type Command } from "commander";
import type { CliContext } from "../framework/context.ts";

const completionShells = ["bash", "zsh", "fish"] as const;
export type CompletionShell = (typeof completionShells)[number];

export function completionCommand(command: Command, context: CliContext): void {
  command
    .addArgument(new Argument("<shell>", "bash, zsh or fish").choices(completionShells))
    .addHelpText("after", examples)
    .action((shell: CompletionShell) => context.print(completionScripts[shell]));
}

const examples = `
Examples:
  weft completion bash > /etc/bash_completion.d/weft
  weft completion zsh > /usr/local/share/zsh/site-functions/_weft
  weft completion fish > ~/.config/fish/completions/weft.fish`;

// These scripts just call `weft __complete -- WORDS… CURRENT`. It prints one candidate per line, with a
// tab-separated description, and a final directive selecting the shell's built-in completion: `:none`,
// `:files`, `:folders` or `:commands`.

const bash = `# bash completion for weft
_weft() {
  local line=\${COMP_LINE:0:COMP_POINT} words current output extra value prefix
  read -ra words <<< "$line"
  if [[ $line == *[[:space:]] || \${#words[@]} -eq 0 ]]; then words+=(""); fi
  current=\${words[-1]}
  output=$("\${words[0]}" __complete -- "\${words[@]:1}" 2>/dev/null) || return 0
  extra=\${output##*$'\\n'}
  COMPREPLY=()
  while IFS=$'\\t' read -r value _; do
    if [[ $value != :* ]]; then COMPREPLY+=("$value"); fi
  done <<< "$output"
  if [[ $current == --*=* ]]; then prefix=\${current%%=*}=; fi
  case $extra in
    :files) mapfile -t -O "\${#COMPREPLY[@]}" COMPREPLY < <(compgen -f -P "$prefix" -- "\${current#"$prefix"}") ;;
    :folders) mapfile -t -O "\${#COMPREPLY[@]}" COMPREPLY < <(compgen -d -P "$prefix" -- "\${current#"$prefix"}") ;;
    :commands) mapfile -t -O "\${#COMPREPLY[@]}" COMPREPLY < <(compgen -c -- "$current") ;;
  esac
  if [[ $extra == :files || $extra == :folders ]]; then compopt -o filenames 2>/dev/null; fi
  if [[ \${#COMPREPLY[@]} -eq 1 && \${COMPREPLY[0]} == *[=:] ]]; then compopt -o nospace 2>/dev/null; fi
  # Bash splits words at = and :, and replaces only the part after the last of them.
  prefix=\${current%"\${current##*[=:]}"}
  if [[ -n $prefix ]]; then COMPREPLY=("\${COMPREPLY[@]#"$prefix"}"); fi
}
complete -F _weft weft
`;

const zsh = `#compdef weft
# zsh completion for weft
_weft() {
  local output line value
  local -a lines values shown
  output=$("\${words[1]}" __complete -- "\${(@)words[2,CURRENT]}" 2>/dev/null) || return 1
  lines=("\${(@f)output}")
  for line in "\${(@)lines[1,-2]}"; do
    value=\${line%%$'\\t'*}
    values+=("$value")
    if [[ $line == *$'\\t'?* ]]; then shown+=("$value  -- \${line#*$'\\t'}"); else shown+=("$value"); fi
  done
  if (( \${#values} )); then compadd -l -d shown -- "\${values[@]}"; fi
  case \${lines[-1]} in
    :files) if compset -P '--*='; then _files; else _files; fi ;;
    :folders) if compset -P '--*='; then _files -/; else _files -/; fi ;;
    :commands) _command_names -e ;;
  esac
  return 0
}
if [[ $funcstack[1] == _weft ]]; then _weft "$@"; else compdef _weft weft; fi
`;

const fish = `# fish completion for weft
function __weft_complete
    set -l words (commandline --tokenize --cut-at-cursor --current-process)
    set -l current (commandline --cut-at-cursor --current-token)
    set -l output ($words[1] __complete -- $words[2..-1] "$current" 2>/dev/null)
    or return
    for line in $output[1..-2]
        echo $line
    end
    switch $output[-1]
        case :files
            __fish_complete_path "$current"
        case :folders
            __fish_complete_directories "$current"
        case :commands
            __fish_complete_command
    end
end
complete --command weft --no-files --arguments '(__weft_complete)'
`;

export const completionScripts: Readonly<Record<CompletionShell, string>> = { bash, zsh, fish };
