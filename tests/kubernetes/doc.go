// Package kubernetes tests the Helm chart without a Kubernetes cluster. It renders the chart with
// Helm's library, decodes the result strictly, and runs the containers under Docker.
//
//	go test .                    # needs Docker and root
//	go test -short .             # only renders
//	go test -short . -write      # makes deploy/kubernetes from the chart
//
// It is a module of its own, so that the product does not depend on Helm and Kubernetes.
package kubernetes
