import { flagPlaceholder } from './arguments.ts';
import { ALIASES, type Command, type Flag, subcommandsIn, UsageError } from './command-spec.ts';
import { print } from './output.ts';

interface CompletionSpec {
  readonly name: string;
  readonly about: string;
  readonly flags: readonly (readonly [name: string, Flag])[];
  readonly subcommands: readonly string[];
  readonly takesKey: boolean;
}

function completionsOf(commands: readonly Command[]): CompletionSpec[] {
  const specs = commands.map(({ name, about, usage, flags }): CompletionSpec => {
    return {
      name,
      about,
      flags: Object.entries(flags),
      subcommands: subcommandsIn(usage),
      takesKey: /^\S+ \[?(KEY|PREFIX)\b/.test(usage),
    };
  });
  const aliases = [...ALIASES].flatMap(([alias, name]) =>
    specs.filter(command => command.name === name).map(command => ({ ...command, name: alias })),
  );
  return [...specs, ...aliases];
}

/** The possible values of a flag, if there are only a few. */
function choicesOf({ value = '' }: Flag): string[] {
  return /^[a-z]+(\|[a-z]+)+$/.test(value) ? value.split('|') : [];
}

const takesValue = ({ type }: Flag) => type !== 'boolean';

/** Lists the next level of keys under a prefix. Stdin is redirected so that it cannot prompt for a password. */
const LIST_KEYS_COMMAND = 'raftline list "$1" --depth 1 --timeout 500 </dev/null 2>/dev/null';

function bashScript(commands: readonly CompletionSpec[]): string {
  const cases = commands.map(({ name, flags, subcommands, takesKey }) => {
    const names = (selected: typeof flags) => selected.map(([flag]) => `--${flag}`).join(' ');
    const choices = flags.flatMap(([flag, spec]) => {
      const values = choicesOf(spec);
      return values.length === 0 ? [] : [`--${flag}) choices='${values.join(' ')}' ;;`];
    });
    const choiceCase = choices.length === 0 ? '' : ` case $previous in ${choices.join(' ')} esac;`;
    const valueFlags = names(flags.filter(([, flag]) => takesValue(flag)));
    return `    ${name})${choiceCase} flags='${names(flags)}' valued='${valueFlags}' words='${subcommands.join(' ')}' keys=${takesKey ? 1 : ''} ;;`;
  });
  return `# Completion of raftline for bash: source <(raftline completion bash)
# Prints the keys that continue a word, quoted for this shell. A key that raftline prints as a JSON string is left out.
_raftline_keys() {
  local key
  IFS= read key <<< "$1" # without -r, to remove the backslashes of an earlier completion
  set -- "$key"
  ${LIST_KEYS_COMMAND} | while IFS= read -r key; do
    [[ $key == '"'* ]] || printf '%q\\n' "$key"
  done
}
_raftline() {
  local current=\${COMP_WORDS[COMP_CWORD]} previous=\${COMP_WORDS[COMP_CWORD - 1]}
  local verb='' count=0 at key choices='' flags='--help --version' valued='' words='' keys=''
  COMPREPLY=()
  for ((at = 1; at < COMP_CWORD; at += 1)); do
    case \${COMP_WORDS[at]} in
      --) compopt -o default 2>/dev/null; return ;;
      -*) ;;
      *) if [[ -z $verb ]]; then verb=\${COMP_WORDS[at]}; else count=$((count + 1)); fi ;;
    esac
  done
  case $verb in
${cases.join('\n')}
  esac
  if [[ -n $choices ]]; then COMPREPLY=($(compgen -W "$choices" -- "$current"))
  elif [[ " $valued " == *" $previous "* ]]; then compopt -o default 2>/dev/null
  elif [[ $current == -* ]]; then COMPREPLY=($(compgen -W "$flags --help" -- "$current"))
  elif [[ -z $verb ]]; then COMPREPLY=($(compgen -W '${commands.map(({ name }) => name).join(' ')} help' -- "$current"))
  elif [[ $count == 0 && -n $words ]]; then COMPREPLY=($(compgen -W "$words" -- "$current"))
  elif [[ $count == 0 && -n $keys ]]; then
    while IFS= read -r key; do COMPREPLY+=("$key"); done < <(_raftline_keys "$current")
    [[ \${COMPREPLY[0]} == */ ]] && compopt -o nospace 2>/dev/null
  else compopt -o default 2>/dev/null
  fi
}
complete -F _raftline raftline`;
}

/** Quotes a string for zsh and fish. */
function singleQuote(text: string): string {
  return `'${text.replaceAll('\\', '\\\\').replaceAll("'", "'\\''")}'`;
}

function zshScript(commands: readonly CompletionSpec[]): string {
  // Brackets and colons are special in the specification of an argument.
  const escapeSpec = (text: string) => text.replace(/[[\]:\\]/g, '\\$&');
  const cases = commands.map(({ name, flags, subcommands, takesKey }) => {
    const specs = flags.map(([flag, spec]) => {
      const choices = choicesOf(spec);
      const action = choices.length > 0 ? `(${choices.join(' ')})` : '_files';
      return singleQuote(
        `--${flag}[${escapeSpec(spec.about)}]${takesValue(spec) ? `:${escapeSpec(flagPlaceholder(spec))}:${action}` : ''}`,
      );
    });
    const first =
      subcommands.length > 0 ? `1: :(${subcommands.join(' ')})` : takesKey ? '1: :_raftline_keys' : '';
    return `    ${name}) _arguments ${[...specs, ...(first === '' ? [] : [singleQuote(first)]), "'*: :_files'"].join(' ')} ;;`;
  });
  return `#compdef raftline
# Completion of raftline for zsh: source <(raftline completion zsh)
_raftline_keys() {
  local -a keys
  keys=(\${(f)"$(set -- "$PREFIX"; ${LIST_KEYS_COMMAND})"})
  compadd -S '' -- $keys
}
_raftline() {
  local -a verbs line
  local state
  verbs=(${commands.map(({ name, about }) => singleQuote(`${name}:${escapeSpec(about)}`)).join(' ')})
  _arguments -C '1: :->verb' '*:: :->rest'
  if [[ $state == verb ]]; then _describe verb verbs; return; fi
  case $line[1] in
${cases.join('\n')}
  esac
}
(( $+functions[compdef] )) && compdef _raftline raftline`;
}

function fishScript(commands: readonly CompletionSpec[]): string {
  const lines = commands.flatMap(({ name, about, flags, subcommands, takesKey }) => {
    const completePrefix = `complete -c raftline -n '__fish_seen_subcommand_from ${name}'`;
    return [
      `complete -c raftline -n __fish_use_subcommand -a ${name} -d ${singleQuote(about)}`,
      ...flags.map(([flag, spec]) => {
        const choices = choicesOf(spec);
        const values =
          choices.length > 0 ? ` -x -a ${singleQuote(choices.join(' '))}` : takesValue(spec) ? ' -r' : '';
        return `${completePrefix} -l ${flag}${values} -d ${singleQuote(spec.about)}`;
      }),
      ...(subcommands.length > 0 ? [`${completePrefix} -a ${singleQuote(subcommands.join(' '))}`] : []),
      ...(takesKey ? [`${completePrefix} -a '(__raftline_keys (commandline -ct))'`] : []),
    ];
  });
  return `# Completion of raftline for fish: raftline completion fish | source
function __raftline_keys
  ${LIST_KEYS_COMMAND.replace('$1', '$argv[1]')}
end
complete -c raftline -f
${lines.join('\n')}`;
}

function powershellScript(commands: readonly CompletionSpec[]): string {
  // Keep the script ASCII, because Windows PowerShell does not read it as UTF-8.
  const text = (value: string) => `'${value.replaceAll('…', '...').replaceAll("'", "''")}'`;
  const table = (rows: readonly (readonly [string, string])[]) =>
    `[ordered]@{ ${rows.map(([name, value]) => `${text(name)} = ${value}`).join('; ')} }`;
  const lines = commands.map(({ name, about, flags, subcommands, takesKey }) => {
    // Every option that takes a value is listed, with an empty list if it has no fixed choices.
    const valueFlags = flags.filter(([, flag]) => takesValue(flag));
    const choices = valueFlags.map(
      ([flag, spec]) => [`--${flag}`, `@(${choicesOf(spec).map(text)})`] as const,
    );
    const fields = [
      ['about', text(about)],
      ['flags', table([...flags.map(([flag, spec]) => [`--${flag}`, text(spec.about)] as const)])],
      ['choices', table(choices)],
      ['words', `@(${subcommands.map(text)})`],
      ['takesKey', takesKey ? '$true' : '$false'],
    ] as const;
    return `    ${text(name)} = ${table(fields)}`;
  });
  return `# Completion of raftline for PowerShell: raftline completion powershell | Out-String | Invoke-Expression
Register-ArgumentCompleter -Native -CommandName raftline -ScriptBlock {
  param($current, $command, $position)
  $verbs = [ordered]@{
${lines.join('\n')}
  }
  $before = @($command.CommandElements | Select-Object -Skip 1 |
    Where-Object { $_.Extent.EndOffset -lt $position } | ForEach-Object { $_.Extent.Text })
  if ($before -contains '--' -or $before -contains "'--'") { return }
  $plain = @($before | Where-Object { $_ -notlike '-*' })
  $verb = if ($plain.Count -gt 0) { $verbs[$plain[0]] }
  $found = @(if ($plain.Count -eq 0) { $verbs.Keys | ForEach-Object { ,@($_, $verbs[$_].about) } }
  elseif ($null -eq $verb) { }
  elseif ($verb.choices.Contains($before[-1])) { $verb.choices[$before[-1]] | ForEach-Object { ,@($_, $_) } }
  elseif ($current -like '-*') { $verb.flags.Keys | ForEach-Object { ,@($_, $verb.flags[$_]) } }
  elseif ($plain.Count -gt 1) { }
  elseif ($verb.words.Count -gt 0) { $verb.words | ForEach-Object { ,@($_, $_) } }
  elseif ($verb.takesKey) {
    $null | raftline list $current --depth 1 --timeout 500 2>$null |
      Where-Object { $_ -match '^[\\w/.:-]+$' } | ForEach-Object { ,@($_, $_) }
  })
  $found | Where-Object { $_[0] -like "$current*" } | ForEach-Object {
    [System.Management.Automation.CompletionResult]::new($_[0], $_[0], 'ParameterValue', $_[1])
  }
}`;
}

const SHELLS: Readonly<Record<string, (commands: readonly CompletionSpec[]) => string>> = {
  bash: bashScript,
  zsh: zshScript,
  fish: fishScript,
  powershell: powershellScript,
};

/** `raftline completion`. The scripts are generated from all commands, including this one. */
export function completionCommand(load: () => Promise<readonly Command[]>): Command {
  return {
    name: 'completion',
    about: 'prints a shell completion script for commands, options and keys',
    usage: `completion ${Object.keys(SHELLS).join('|')}`,
    details: `Add the line for your shell to its startup file, in zsh after compinit. Completion does not work
through npx.`,
    examples: [
      'source <(raftline completion bash)',
      'source <(raftline completion zsh)',
      'raftline completion fish | source',
      'raftline completion powershell | Out-String | Invoke-Expression',
    ],
    flags: {},
    arity: [1, 1],
    async run({ args: [shell = ''] }) {
      const script = Object.hasOwn(SHELLS, shell) ? SHELLS[shell] : undefined;
      if (script === undefined)
        throw new UsageError(`completion: the shell must be one of ${Object.keys(SHELLS).join(', ')}`);
      await print(script(completionsOf(await load())));
      return 0;
    },
  };
}
