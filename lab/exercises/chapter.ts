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
const CODE_LINE = /^ +(?!\/\/)\S.*/gm;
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

function withoutMethod(source: string, task: MethodTask): string {
  const { signature, body, offset, before, after } = findMethod(source, task);
  const parts = [
    ...before.map(([code]) => code),
    ruleComment(task.rule, BODY_INDENT),
    `${BODY_INDENT}${signature.endsWith(': void {\n') ? '' : 'return '}notWritten('${task.method}');\n`,
    ...after.map(([code]) => code),
  ];
  return source.slice(0, offset) + parts.join('') + source.slice(offset + body.length);
}

/** The numbers of the lines of code that the learner's code replaces. */
export function linesToWrite(source: string, tasks: readonly MethodTask[]): number[] {
  return tasks.flatMap(task => {
    const { body, offset, before, after } = findMethod(source, task);
    const given = [...before, ...after];
    return [...body.matchAll(CODE_LINE)]
      .filter(
        line => !given.some(({ 0: code, index }) => line.index >= index && line.index < index + code.length),
      )
      .map(line => source.slice(0, offset + line.index).split('\n').length);
  });
}

/** `offset` is that of the body in the source. The given statements are matches in the body. */
function findMethod(source: string, { method, before = [], after = [] }: MethodTask) {
  const match = new RegExp(`^(  (?:get )?${method}\\(.*? \\{\\n)(.*?)^  \\}$`, 'ms').exec(source);
  if (match === null) throw new Error(`the chapter has no method ${method}`);
  const [, signature = '', body = ''] = match;
  const statementWith = (text: string) => {
    const statement = [...body.matchAll(STATEMENT)].find(([code]) => code.includes(text));
    if (statement === undefined) throw new Error(`${method} has no statement with "${text}"`);
    return statement;
  };
  const offset = match.index + signature.length;
  return { signature, body, offset, before: before.map(statementWith), after: after.map(statementWith) };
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
