// Builds the web page (lab/web/page) from the compiled modules, and adds its HTML, the stage READMEs, the scenarios, and an
// ES module build of sorted-btree.
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { basename, dirname, join, posix, relative } from 'node:path';

const BTREE = 'lab/web/vendor/sorted-btree.js';
const GLOBALS = './lab/web/page/node-globals.js';
/** The page's import map. @type {Record<string, string>} */
const IMPORTS = {
  'node:fs': GLOBALS,
  'node:module': GLOBALS,
  'node:util': GLOBALS,
  'sorted-btree': `./${BTREE}`,
};
/** This module reads the version from package.json, so the page gets a copy with the version inlined. */
const VERSION = 'src/wire/version.js';
const ENTRY = 'lab/web/page/page.js';

/** @param {string} text */
const titleOf = text => /^(?:# )?(.*)/.exec(text)?.[1];

/** @param {string} root */
const chapters = root =>
  readdirSync(join(root, 'stages'), { withFileTypes: true })
    .filter(entry => entry.isDirectory())
    .map(({ name }) => ({ name, file: join(root, 'stages', name, 'README.md') }))
    .filter(({ file }) => existsSync(file));

/** @param {string} root */
const scenarios = root =>
  readdirSync(join(root, 'test', 'stages'), { withFileTypes: true })
    .filter(entry => entry.isDirectory() && existsSync(join(root, 'test', 'stages', entry.name, 'scenarios')))
    .flatMap(({ name: suite }) => {
      const directory = join(root, 'test', 'stages', suite, 'scenarios');
      const texts = readdirSync(directory).filter(file => file.endsWith('.txt'));
      return texts.map(file => ({
        name: file.slice(0, -4),
        stage: Number.parseInt(suite, 10),
        file: join(directory, file),
      }));
    });

/**
 * The inputs of the page other than TypeScript sources; none if there is no page.
 * @param {string} root
 */
export function pageFiles(root) {
  const directory = join(root, 'lab', 'web', 'page');
  if (!existsSync(join(directory, 'index.html'))) return [];
  const own = ['index.html', 'page.css', 'tsconfig.json'].map(file => join(directory, file));
  const texts = [...chapters(root), ...scenarios(root)].map(({ file }) => file);
  return [...own, ...texts, join(root, 'tools', 'build', 'page.mjs')].map(file => relative(root, file));
}

/**
 * Writes the page to `dist/page`, as static files.
 * @param {string} root
 */
export async function buildPage(root) {
  const page = join(root, 'dist', 'page');
  rmSync(page, { recursive: true, force: true });
  /** @param {string} path @param {string | Buffer} text */
  const write = (path, text) => {
    mkdirSync(dirname(join(page, path)), { recursive: true });
    writeFileSync(join(page, path), text);
  };
  const btree = readFileSync(join(root, 'node_modules', 'sorted-btree', 'b+tree.min.js'), 'utf8');
  write(BTREE, `const exports = {};\n${btree}\nexport default exports;\n`);
  write('lab/web/page/page.css', readFileSync(join(root, 'lab', 'web', 'page', 'page.css')));
  const modules = copyModules(join(root, 'dist'), page, ENTRY);
  const html = readFileSync(join(root, 'lab', 'web', 'page', 'index.html'), 'utf8');
  write('index.html', html.replace('<!-- head -->', headOf(modules)));
  const index = scenarios(root).map(({ name, stage, file }) => {
    const text = readFileSync(file, 'utf8');
    write(`lab/web/scenarios/${name}.txt`, text.split('\n---\n')[0] ?? '');
    return { name, stage, title: titleOf(text) };
  });
  write('lab/web/scenarios/index.json', JSON.stringify(index));
  await writeChapters(root, write);
}

/**
 * The content security policy, the import map, and preload links, without which a browser discovers modules one by one.
 * @param {string[]} modules
 */
function headOf(modules) {
  const map = JSON.stringify({ imports: IMPORTS });
  const hash = createHash('sha256').update(map).digest('base64');
  const policy = [
    "default-src 'none'",
    `script-src 'self' 'sha256-${hash}'`,
    "style-src 'self'",
    "connect-src 'self'",
    "img-src 'self' data:",
    "base-uri 'none'",
    "form-action 'none'",
  ].join('; ');
  const icon = `<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 24 24' fill='%234453c4'><circle cx='12' cy='6' r='4'/><circle cx='5' cy='18' r='4'/><circle cx='19' cy='18' r='4'/></svg>`;
  const preloads = modules.map(path => `    <link rel="modulepreload" href="${path}">`);
  return [
    `<meta http-equiv="Content-Security-Policy" content="${policy}">`,
    '    <meta name="referrer" content="no-referrer">',
    `    <link rel="icon" href="data:image/svg+xml,${icon.replaceAll('<', '%3C').replaceAll('>', '%3E').replaceAll('"', "'")}">`,
    `    <script type="importmap">${map}</script>`,
    ...preloads,
  ].join('\n');
}

/**
 * Copies a module and its imports, minified and with source maps. Returns the modules that the first page load needs: those behind
 * a dynamic `import()` are copied, but not returned.
 * @param {string} dist
 * @param {string} page
 * @param {string} entry
 */
function copyModules(dist, page, entry) {
  /** @type {Set<string>} */
  const found = new Set();
  /** @type {Set<string>} */
  const dynamicImports = new Set();
  /** @param {string} path */
  const visit = path => {
    if (found.has(path)) return;
    found.add(path);
    if (path === VERSION) {
      writeVersion(dist, join(page, path));
      return;
    }
    if (path !== BTREE) copyModule(join(dist, path), join(page, path));
    const text = readFileSync(join(dist, path === BTREE ? `page/${BTREE}` : path), 'utf8');
    for (const [, specifier = ''] of text.matchAll(
      /^(?:import|export)\b(?:[^"'`;]*?\bfrom)?\s*['"]([^'"]+)['"]/gm,
    )) {
      if (specifier.startsWith('.')) visit(posix.join(posix.dirname(path), specifier));
      else if (IMPORTS[specifier] !== undefined) visit(posix.normalize(IMPORTS[specifier]));
      else throw new Error(`${path} imports ${specifier}, which does not exist in a browser`);
    }
    for (const [, specifier = ''] of text.matchAll(/\bimport\('(\.[^']+)'\)/g))
      dynamicImports.add(posix.join(posix.dirname(path), specifier));
  };
  visit(entry);
  const first = [...found];
  for (const path of dynamicImports) visit(path);
  return first;
}

/** @param {string} dist @param {string} to */
function writeVersion(dist, to) {
  const { version } = JSON.parse(readFileSync(join(dist, '..', 'package.json'), 'utf8'));
  mkdirSync(dirname(to), { recursive: true });
  writeFileSync(to, `export const VERSION = ${JSON.stringify(version)};\n`);
}

/** @param {string} from @param {string} to */
function copyModule(from, to) {
  const map = Buffer.from(readFileSync(`${from}.map`)).toString('base64');
  const text = readFileSync(from, 'utf8').replace(/\/\/# sourceMappingURL=.*\s*$/, '');
  // Loaded lazily, because this file is imported before packages are installed.
  /** @type {typeof import('esbuild')} */
  const { transformSync } = createRequire(import.meta.url)('esbuild');
  const { code, map: composed } = transformSync(
    `${text}\n//# sourceMappingURL=data:application/json;base64,${map}`,
    {
      format: 'esm',
      target: 'es2023',
      minify: true,
      sourcemap: 'external',
      sourcefile: basename(from),
    },
  );
  mkdirSync(dirname(to), { recursive: true });
  writeFileSync(to, code);
  writeFileSync(`${to}.map`, composed);
}

/** @param {string} root @param {(path: string, text: string) => void} write */
async function writeChapters(root, write) {
  const { Marked } = await import('marked');
  for (const { name, file } of chapters(root)) {
    const marked = new Marked({
      renderer: {
        // Links to other chapters stay. Links to files of the repository are removed, since those files are not in the page.
        link({ href, tokens }) {
          const text = this.parser.parseInline(tokens);
          if (/^https?:/.test(href)) return `<a href="${href}">${text}</a>`;
          const chapter = /^\.\.\/(\d-[\w-]+)\/?(?:README\.md)?$/.exec(href)?.[1];
          return chapter === undefined
            ? `<span class="file">${text}</span>`
            : `<a href="${chapter}.html">${text}</a>`;
        },
      },
    });
    const text = readFileSync(file, 'utf8');
    write(
      `lab/web/chapters/${name}.html`,
      `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'self'">
<title>${titleOf(text)}</title>
<link rel="stylesheet" href="../page/page.css">
<body class="chapter">
<main>
${marked.parse(text)}
</main>
`,
    );
  }
}
