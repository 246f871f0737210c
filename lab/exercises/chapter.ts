/**
 * Turns a chapter into an exercise. It finds methods by their names, and statements by their indentation, which the
 * formatter guarantees. A JavaScript parser would need the types removed, and the learner needs them.
 */
import { wrap } from '../../cli/program/layout.ts';

/** Marks the place where a rule is missing. */
export const RULE_MARKER = 'YOUR RULE';
const MAX_LINE_CHARS = 110;
const BODY_INDENT = '    ';
/** One statement of a method, with the comment above it and its continuation lines. */
const STATEMENT = /(?: {4}\/\/.*\n)* {4}\S.*\n(?:(?: {4}\/\/.*\n)* {4}(?:[ })\]]|else\b).*\n)*/g;
const PLACEHOLDER_IMPORT = "import { notWritten } from '../../lab/exercises/not-written.ts';\n";

/** A method that the learner writes. */
export interface MethodTask {
  readonly method: string;
  /** What the method must achieve. */
  readonly rule: string;
  /** The statements that are given, before and after the learner's code. Each is named by a part of its text. */
  readonly before?: readonly string[];
  readonly after?: readonly string[];
}

export function ruleComment(rule: string, indent: string): string {
  const lines = wrap(`${RULE_MARKER}: ${rule}`, MAX_LINE_CHARS - indent.length - '// '.length);
  return lines.map(text => `${indent}// ${text}\n`).join('');
}

export function withoutMethods(source: string, tasks: readonly MethodTask[]): string {
  return PLACEHOLDER_IMPORT + tasks.reduce(withoutMethod, source);
}

function withoutMethod(source: string, { method, rule, before = [], after = [] }: MethodTask): string {
  const pattern = new RegExp(`^(  (?:get )?${method}\\(.*? \\{\\n)(.*?)^  \\}$`, 'ms');
  const [, signature = '', body] = pattern.exec(source) ?? [];
  if (body === undefined) throw new Error(`the chapter has no method ${method}`);
  const statementWith = (text: string) => {
    const statement = body.match(STATEMENT)?.find(code => code.includes(text));
    if (statement === undefined) throw new Error(`${method} has no statement with "${text}"`);
    return statement;
  };
  const parts = [
    ...before.map(statementWith),
    ruleComment(rule, BODY_INDENT),
    `${BODY_INDENT}${signature.endsWith(': void {\n') ? '' : 'return '}notWritten('${method}');\n`,
    ...after.map(statementWith),
  ];
  return source.replace(pattern, () => `${signature}${parts.join('')}  }`);
}

/** The tasks whose placeholders are still in the learner's file, each with its line number. */
export function openTasks(text: string, tasks: readonly MethodTask[]): (MethodTask & { line: number })[] {
  const lines = text.split('\n');
  return tasks.flatMap(task => {
    const placeholder = new RegExp(`^\\s*(return )?notWritten\\(.${task.method}.\\)`);
    const line = lines.findIndex(code => placeholder.test(code)) + 1;
    return line === 0 ? [] : [{ ...task, line }];
  });
}
