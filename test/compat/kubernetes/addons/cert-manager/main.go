// Runs cert-manager's controllers for certificates, with its CA and self-signed issuers, for test_undo.py. It is meant for a pod.
// cert-manager's own main program is in a module that has no released versions, and includes the clients of many clouds.
package main

import (
	"context"
	"log"

	"github.com/cert-manager/cert-manager/pkg/controller"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/approver"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/ca"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificaterequests/selfsigned"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/issuing"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/keymanager"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/readiness"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/requestmanager"
	_ "github.com/cert-manager/cert-manager/pkg/controller/certificates/trigger"
	_ "github.com/cert-manager/cert-manager/pkg/controller/issuers"
	_ "github.com/cert-manager/cert-manager/pkg/issuer/ca"
	_ "github.com/cert-manager/cert-manager/pkg/issuer/selfsigned"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	root := context.Background()
	factory := must(controller.NewContextFactory(root, controller.ContextOptions{
		KubernetesAPIQPS:   20,
		KubernetesAPIBurst: 50,
		// A Certificate owns its Secret, so the garbage collector deletes a CA's key together with the CRD.
		CertificateOptions: controller.CertificateOptions{EnableOwnerRef: true},
	}))

	for name, construct := range controller.Known() {
		built := must(construct(factory))
		go func() { log.Fatal(name, " has stopped: ", built.Run(1, root)) }()
	}

	shared := must(factory.Build())
	shared.SharedInformerFactory.Start(root.Done())
	shared.KubeSharedInformerFactory.Start(root.Done())
	select {}
}
