package storeuser

// Apache is the ID of the user of Apache's image.
const Apache = 3000
