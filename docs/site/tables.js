'use strict';
// Shows each row as a labelled block if its table is wider than the page, as happens with long names on a phone.

const tables = document.querySelectorAll('main .table-wrapper > table');

function stackWideTables() {
  for (const table of tables) {
    table.classList.remove('stacked');
    table.classList.toggle('stacked', table.offsetWidth > table.parentElement.clientWidth);
  }
}

for (const table of tables) {
  for (const cell of table.querySelectorAll('td')) {
    cell.dataset.label = table.rows[0].cells[cell.cellIndex].textContent;
  }
}
document.fonts.ready.then(stackWideTables);
window.addEventListener('resize', stackWideTables);
