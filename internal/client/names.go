package client

import "strings"

// SimilarNames returns the known topics or groups that name may be a mistake for: a typo,
// another case, or the name without its namespace.
func SimilarNames(name string, known []string) (names []string) {
	for _, k := range known {
		if k == name || reserved(k) {
			continue
		}
		if similar(name, []string{k}) != "" || strings.EqualFold(k, name) || strings.HasSuffix(k, "%"+name) {
			names = append(names, k)
		}
	}
	return names
}
