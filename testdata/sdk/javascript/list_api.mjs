// Prints the public API of the SDK in ./sdk/javascript, one fact on each line. A compatible change only adds lines.

import { pathToFileURL } from "node:url";
import ts from "../../../.ci/js/node_modules/typescript/lib/typescript.js";

const DECLARATIONS = "sdk/javascript/index.d.ts";
const MAX_DEPTH = 4;

// Only the SDK creates instances of these classes.
const INTERNAL_CONSTRUCTORS = ["Agent", "Context", "Workflow"];

const program = ts.createProgram([DECLARATIONS], { module: ts.ModuleKind.NodeNext, lib: ["lib.es2022.d.ts"], types: [] });
const checker = program.getTypeChecker();
const index = checker.getSymbolAtLocation(/** @type {ts.SourceFile} */ (program.getSourceFile(DECLARATIONS)));
const exported = checker
  .getExportsOfModule(/** @type {ts.Symbol} */ (index))
  .map((symbol) => (symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol));

/** @param {string} fact */
function print(fact) {
  process.stdout.write(`${fact}\n`);
}

/** @param {ts.Node | undefined} declaration */
function inSDK(declaration) {
  return declaration !== undefined && !program.isSourceFileDefaultLibrary(declaration.getSourceFile());
}

/**
 * Prints the members, options and parameters that can be reached from a type.
 * @param {string} path
 * @param {ts.Type} type
 * @param {number} depth
 */
function printType(path, type, depth) {
  if (depth > 0 && exported.includes(type.aliasSymbol ?? type.symbol)) return; // it has its own lines
  if (depth > MAX_DEPTH) return;

  if (type.isUnion()) {
    for (const member of type.types) printType(path, member, depth);
  } else if (type.isStringLiteral()) {
    print(`${path} can be "${type.value}"`);
  } else if (checker.isArrayType(type)) {
    printType(`${path}[]`, checker.getTypeArguments(/** @type {ts.TypeReference} */ (type))[0], depth + 1);
  } else if (!(type.flags & ts.TypeFlags.Instantiable)) {
    for (const signature of type.getCallSignatures()) printSignature(path, signature, depth);
    for (const property of type.getProperties()) {
      if (property.name.startsWith("#") || !inSDK(property.declarations?.[0])) continue;
      print(`${path}.${property.name}`);
      printType(`${path}.${property.name}`, checker.getTypeOfSymbol(property), depth + 1);
    }
  }
}

/**
 * @param {string} path
 * @param {ts.Signature} signature
 * @param {number} depth
 */
function printSignature(path, signature, depth) {
  const declaration = signature.getDeclaration();
  if (!inSDK(declaration)) return;

  const fixed = declaration.parameters.filter((parameter) => !parameter.dotDotDotToken);
  const required = fixed.filter((parameter) => !parameter.questionToken);
  for (let count = required.length; count <= fixed.length; count++) print(`${path} accepts ${count} arguments`);
  if (fixed.length < declaration.parameters.length) print(`${path} is variadic`);

  fixed.forEach((parameter, i) => printType(`${path}(${i})`, checker.getTypeAtLocation(parameter), depth + 1));
  printType(`${path}()`, signature.getReturnType(), depth + 1);
}

for (const symbol of exported) {
  print(`${symbol.name} is declared`);
  if (symbol.flags & ts.SymbolFlags.Type) printType(symbol.name, checker.getDeclaredTypeOfSymbol(symbol), 0);
  if (symbol.flags & ts.SymbolFlags.Function) printType(symbol.name, checker.getTypeOfSymbol(symbol), 0);
  if (symbol.flags & ts.SymbolFlags.Class && !INTERNAL_CONSTRUCTORS.includes(symbol.name)) {
    const signatures = checker.getTypeOfSymbol(symbol).getConstructSignatures();
    for (const signature of signatures) printSignature(`new ${symbol.name}`, signature, 0);
  }
}

const sdk = await import(pathToFileURL("sdk/javascript/index.js").href);
for (const [name, value] of Object.entries(sdk)) {
  print(`${name} is a ${typeof value}`);
  if (!(value.prototype instanceof Error)) continue;

  for (const base of ["Failure", "Timeout", "Cancelled"]) {
    print(`${name} is caught as ${base}: ${Object.create(value.prototype) instanceof sdk[base]}`);
  }
}
