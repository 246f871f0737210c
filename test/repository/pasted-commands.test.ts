import { expect } from 'chai';
import { listPages, readPage } from './pages.ts';

const COMMAND = /^ *(?:\$|raftline|npx|npm|node|curl|docker|sudo) /m;
/** tools/build/raftline.mjs ignores a comment of plain words. */
const SCRIPT_WITH_COMMENT = /^npm (?:start|test|run)\b[^#]*#[\w ,-]*$/;

/** The lines of the shell blocks of a page. A block without a language counts if it has a command. */
function shellLinesOf(page: string): string[] {
  return [...readPage(page).matchAll(/^ *```(.*)\n([\s\S]*?)^ *```$/gm)].flatMap(([, language, code = '']) =>
    language === 'sh' || (language === '' && COMMAND.test(code)) ? code.split('\n') : [],
  );
}

describe('commands in the documentation', () => {
  it('have no comments, which an interactive zsh takes for commands or arguments', () => {
    const commented = listPages().flatMap(page =>
      shellLinesOf(page)
        .filter(line => /(?:^| )# /.test(line) && !SCRIPT_WITH_COMMENT.test(line))
        .map(line => `${page}: ${line}`),
    );
    expect(commented).to.deep.equal([]);
  });
});
